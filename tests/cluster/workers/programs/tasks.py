"""The Celery application."""

import json
import os

import celery
import jobs

app = celery.Celery(broker=f"redis://127.0.0.1:{json.loads(os.environ['TRIAL'])['ports'][0]}")
record = app.task(jobs.record)
