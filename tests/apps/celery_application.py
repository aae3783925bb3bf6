"""Celery tasks, and checks of the broker and the result backend. libraries.py runs a worker with
this module, and check() in another process."""

import time

from celery import Celery, chain, chord, group

app = Celery("shop")
app.config_from_object("celeryconfig")  # the settings of docs/redis/applications.md
WAIT = 60


@app.task
def add(a, b):
    return a + b


@app.task
def total(numbers):
    return sum(numbers)


@app.task
def clock():
    return time.time()


@app.task(bind=True, max_retries=2, default_retry_delay=0.1)
def flaky(task, failures):
    if task.request.retries < failures:
        raise task.retry(exc=ValueError(f"attempt {task.request.retries + 1}"))
    return task.request.retries


def check():
    first = add.delay("zwö", "lf")
    assert first.get(WAIT) == "zwölf"
    assert app.AsyncResult(first.id).state == "SUCCESS"
    first.forget()
    assert app.AsyncResult(first.id).state == "PENDING"

    assert chain(add.s(1, 2), add.s(30), add.s(400))().get(WAIT) == 433
    assert group(add.s(i, i) for i in range(50))().get(WAIT) == list(range(0, 100, 2))
    assert chord(add.s(i, 1) for i in range(10))(total.s()).get(WAIT) == 55
    assert add.apply_async((1, 1), priority=6).get(WAIT) == 2
    assert add.delay("x" * 300_000, "y").get(WAIT) == "x" * 300_000 + "y"

    sent = time.time()
    assert clock.apply_async(countdown=1).get(WAIT) >= sent + 0.99

    assert flaky.delay(2).get(WAIT) == 2
    hopeless = flaky.delay(9)
    error = hopeless.get(WAIT, propagate=False)
    assert hopeless.state == "FAILURE" and repr(error) == "ValueError('attempt 3')", error

    # Remote control reaches the workers by publish and subscribe.
    (answer,) = app.control.ping(timeout=WAIT, limit=1)
    assert list(answer.values()) == [{"ok": "pong"}], answer

    with app.connection_for_read() as connection:
        broker = connection.default_channel.client
        deadline = time.monotonic() + WAIT
        while broker.exists("celery", "unacked", "unacked_index"):
            assert time.monotonic() < deadline, "the broker still holds finished tasks"
            time.sleep(0.05)
    print("all checks passed")
