"""Celery. A booking is a task, and is acknowledged by its result. `../workload.py` has the protocol."""

import os
import subprocess
import sys
import threading
import traceback

import celery
import celery.exceptions

MESSAGE_SECONDS_MAX = 10
RESULT_SECONDS_MAX = 60

key, mode, *ports = sys.argv[1:]
scheme = "sentinel" if mode == "sentinel" else "redis"
url = ";".join(f"{scheme}://127.0.0.1:{port}" for port in ports)
app = celery.Celery("bookings", broker=url, backend=url)
app.conf.task_default_queue = key
if mode == "sentinel":
    app.conf.broker_transport_options = {"master_name": "mymaster"}
    app.conf.result_backend_transport_options = {"master_name": "mymaster"}


@app.task
def book(number: int) -> int:
    with open(key, "a") as ledger:
        ledger.write(f"-{number} {number}\n")
    return number


@app.task
def ping() -> None:
    pass


def await_result(number: int) -> str:
    """`get` reads the stored result once, and then waits for a message. Without a timeout, it could hang."""
    result = book.delay(number)
    try:
        value, outcome = result.get(timeout=MESSAGE_SECONDS_MAX), "ok"
    except celery.exceptions.TimeoutError:
        value, outcome = app.AsyncResult(result.id).get(timeout=RESULT_SECONDS_MAX), "error missed a message"
    return outcome if value == number else "error the result of another task"


def exit_with(worker: subprocess.Popen[bytes]) -> None:
    print(f"the worker exited with status {worker.wait()}", file=sys.stderr, flush=True)
    os._exit(1)


def main() -> None:
    environment = os.environ | {"IS_WORKER": "1"}
    worker = subprocess.Popen([sys.executable, *sys.argv], env=environment, stdin=subprocess.DEVNULL, stdout=sys.stderr)
    threading.Thread(target=exit_with, args=(worker,), daemon=True).start()
    ping.delay().get(timeout=RESULT_SECONDS_MAX)
    for number in map(int, sys.stdin):
        try:
            print(await_result(number), flush=True)
        except Exception as error:  # noqa: BLE001
            traceback.print_exc()
            print(f"error {error!r}", flush=True)


if "IS_WORKER" in os.environ:
    app.worker_main(["worker", "--concurrency", "1", "--hostname", key])
else:
    main()
