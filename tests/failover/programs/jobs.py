"""The job that the Celery and RQ workers run. It is recorded in a file, independently of the server under test."""

import json
import os

import celery

app = celery.Celery(broker=f"redis://127.0.0.1:{json.loads(os.environ['TRIAL'])['ports'][0]}")


def record(queue, number):
    """Appends the job's number to the file of its queue."""
    with open(queue, "a") as file:
        file.write(f"{number}\n")


record_task = app.task(record)
