"""The job that the workers run. It imports nothing, because RQ loads it anew for every job."""


def record(queue, number):
    """Appends the job's number to the file of its queue, independently of the server under test."""
    with open(queue, "a") as file:
        file.write(f"{number}\n")
