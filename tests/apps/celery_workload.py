"""A Celery task and its producer for job_failures.py, which describes the files that they share."""

import itertools
import time
from pathlib import Path

from celery import Celery
from kombu.exceptions import OperationalError
from redis import RedisError

app = Celery("workload")
app.config_from_object("celeryconfig")  # the settings of docs/redis/applications.md
# By default, the jobs of a broken connection return only after an hour.
app.conf.broker_transport_options = {**app.conf.broker_transport_options, "visibility_timeout": 5}


def note(file, number):
    with open(file, "a") as lines:
        lines.write(f"{number}\n")


@app.task
def double(number):
    time.sleep(0.05)
    while Path("hold").exists():
        time.sleep(0.05)
    note("celery.done", number)
    return 2 * number


def submit(pause):
    # Without a backend it does not subscribe to the results, which are read at the end.
    sender = Celery(broker=app.conf.broker_url, set_as_current=False,
                    broker_transport_options=app.conf.broker_transport_options)
    accepted = []
    for number in itertools.takewhile(lambda _: not Path("stop").exists(), itertools.count()):
        try:
            sender.send_task(double.name, (number,), task_id=f"job{number}")
            accepted.append(number)
            note("celery.accepted", number)
        except (OperationalError, RedisError) as error:
            print(error, flush=True)
        time.sleep(pause)
    return accepted


def produce(pause=0.02):
    for number in submit(pause):
        while (job := app.backend.get_task_meta(f"job{number}"))["status"] == "PENDING":
            time.sleep(0.2)
        assert (job["status"], job["result"]) == ("SUCCESS", 2 * number), job
    print("all checks passed")
