"""redis-py clients, and the producers for Celery and RQ, at default settings. `applications.py` has the protocol."""

import fcntl
import functools
import itertools
import json
import os
import pathlib
import sys
import threading
import time

import redis

TRIAL = json.loads(os.environ["TRIAL"])
LIBRARY = f"redis-py {redis.VERSION[0]}"
PAUSE_SECONDS = TRIAL["pause_ms"] / 1000
MESSAGE_PAUSE_SECONDS = 0.1
JOB_PAUSE_SECONDS = 0.5
LAST_MESSAGE_SECONDS_MAX = 10
ONCE_TTL_MS = 120_000

stopping = threading.Event()


def main():
    """Runs each client in a thread until standard input ends."""
    if TRIAL["mode"] == "pinned":
        connect = functools.partial(redis.Redis, host="127.0.0.1", port=TRIAL["ports"][0])
        clients = [Counter(connect()), Subscriber(connect()), *producers(connect())]
    else:
        sentinel = redis.Sentinel([("127.0.0.1", port) for port in TRIAL["ports"]])
        clients = [Counter(sentinel.master_for("mymaster"))]
    for client in clients:
        client.start()
    for client in clients:
        client.has_stepped.wait()
    print("ready", flush=True)
    sys.stdin.read()
    stopping.set()
    for client in clients:
        client.join()
    print(json.dumps([client.report for client in clients]), flush=True)


class Client(threading.Thread):
    """Calls `step` with a pause in between, and records what it raises."""

    def __init__(self, name, pause_seconds, **report):
        super().__init__(daemon=True)
        self.pause_seconds = pause_seconds
        self.report = {"client": name, "errors": [], **report}
        self.has_stepped = threading.Event()

    def run(self):
        for number in itertools.count():
            self.attempt(self.step, number)
            self.has_stepped.set()
            if stopping.wait(self.pause_seconds):
                return

    def attempt(self, action, *arguments):
        try:
            action(*arguments)
        except Exception as error:  # noqa: BLE001
            self.report["errors"].append(f"{type(error).__name__}: {error}")


class Counter(Client):
    """Increments a key of its own, in every third step within a transaction."""

    def __init__(self, client):
        self.client, self.key = client, f"{TRIAL['name']}:{os.getpid()}"
        super().__init__(f"{LIBRARY}, {TRIAL['mode']}", PAUSE_SECONDS, key=self.key, acknowledged=0, retried=0)

    def step(self, number):
        if TRIAL["mode"] == "once":
            self.increment_once(number)
        elif number % 3 == 2:
            self.client.pipeline().get(self.key).incr(self.key).execute()
        else:
            self.client.incr(self.key)
        self.report["acknowledged"] += 1

    def increment_once(self, number):
        once = ("ONCE", f"{self.key}:{number}", ONCE_TTL_MS)
        for attempt in itertools.count():
            try:
                if number % 3 == 2:
                    value = self.client.pipeline().execute_command(*once).incr(self.key).execute()[-1]
                else:
                    value = self.client.execute_command(*once, "INCR", self.key)
            except redis.RedisError:
                if stopping.wait(0.05):
                    raise
            else:
                self.report["retried"] += attempt > 0
                assert value == number + 1, "an increment returned the wrong count"
                return


class Subscriber(Client):
    """Publishes numbered messages, and listens to them on another connection."""

    def __init__(self, client):
        super().__init__(f"{LIBRARY}, subscriber", MESSAGE_PAUSE_SECONDS, published=0, heard=[])
        self.client, self.channel = client, f"{TRIAL['name']}:redis-py"
        self.subscription = client.pubsub()
        self.subscription.subscribe(self.channel)
        self.subscription.get_message(timeout=None)
        threading.Thread(target=self.attempt, args=(self.listen,), daemon=True).start()

    def listen(self):
        for message in self.subscription.listen():
            if message["type"] == "message":
                self.report["heard"].append(int(message["data"]))
            elif message["type"] == "subscribe":
                self.report["heard"].append(None)
            else:
                self.report["errors"].append(f"unexpected {message['type']}")

    def step(self, _):
        self.report["published"] += 1
        self.client.publish(self.channel, self.report["published"])

    def run(self):
        super().run()
        self.attempt(self.step, None)
        deadline = time.monotonic() + LAST_MESSAGE_SECONDS_MAX
        while self.report["published"] not in self.report["heard"] and time.monotonic() < deadline:
            time.sleep(0.01)


class Producer(Client):
    """Enqueues numbered jobs, no faster than the worker runs them: it is to be waiting when a node is stopped."""

    def __init__(self, library, enqueue):
        self.queue, self.enqueue = f"{TRIAL['name']}-{library.lower()}", enqueue
        super().__init__(f"{library} jobs", JOB_PAUSE_SECONDS, queue=self.queue, enqueued=[])

    def step(self, number):
        runs = pathlib.Path(self.queue)
        if len(self.report["enqueued"]) > (len(runs.read_text().split()) if runs.exists() else 0):
            return
        with open(f"{self.queue}.enqueued", "a") as numbers:
            fcntl.flock(numbers, fcntl.LOCK_EX)
            self.enqueue(self.queue, number)
            print(number, file=numbers)
        self.report["enqueued"].append(number)


def producers(client):
    """Imports here, because the other modes also run without these packages."""
    import jobs
    import rq
    import tasks

    return [
        Producer("Celery", lambda queue, number: tasks.record.apply_async((queue, number), queue=queue)),
        Producer("RQ", lambda queue, number: rq.Queue(queue, connection=client).enqueue(jobs.record, queue, number)),
    ]


if __name__ == "__main__":
    main()
