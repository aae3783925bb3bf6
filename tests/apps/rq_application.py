"""RQ jobs, and checks of queues, registries and the scheduler. libraries.py runs a worker that
imports this module, and check() in another process."""

import time
from datetime import timedelta

from redis import Redis
from rq import Queue, Retry, Worker, get_current_job
from rq.command import send_shutdown_command
from rq_settings import REDIS_URL  # the settings of docs/redis/applications.md


def append(key, value):
    return get_current_job().connection.rpush(key, value)


def flaky(failures):
    job = get_current_job()
    job.meta["attempts"] = job.meta.get("attempts", 0) + 1
    job.save_meta()
    if job.meta["attempts"] <= failures:
        raise ValueError(f"attempt {job.meta['attempts']}")
    return job.meta["attempts"]


def wait_until(what, condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, f"not within 60 s: {what}"
        time.sleep(0.05)


def result_of(job):
    wait_until(f"{job.description} finishes", lambda: job.get_status() == "finished")
    return job.return_value()


def check():
    redis = Redis.from_url(REDIS_URL)
    queue, urgent = Queue(connection=redis), Queue("urgent", connection=redis)
    jobs = [queue.enqueue(append, "order", i) for i in range(10)]
    assert [result_of(job) for job in jobs] == list(range(1, 11))
    assert set(queue.finished_job_registry.get_job_ids()) == {job.id for job in jobs}
    assert result_of(urgent.enqueue("string.capwords", "zwölf")) == "Zwölf"

    sent = time.time()
    scheduled = queue.enqueue_in(timedelta(seconds=2), append, "steps", "first")
    dependent = urgent.enqueue(append, "steps", "second", depends_on=scheduled)
    assert result_of(dependent) == 2 and time.time() >= sent + 1  # RQ schedules by whole seconds.
    assert redis.lrange("steps", 0, -1) == [b"first", b"second"]

    assert result_of(queue.enqueue(flaky, 2, retry=Retry(max=2))) == 3
    failing = queue.enqueue(flaky, 1)
    wait_until("the job fails", lambda: failing in queue.failed_job_registry)
    assert "ValueError: attempt 1" in failing.latest_result().exc_string
    queue.failed_job_registry.requeue(failing.id)
    assert result_of(failing) == 2
    assert len(failing.results()) == 2 and queue.failed_job_registry.count == 0

    (worker,) = Worker.all(connection=redis)
    assert worker.ip_address.startswith("127.0.0.1:"), worker.ip_address
    assert worker.successful_job_count == 15, worker.successful_job_count
    send_shutdown_command(redis, worker.name)
    wait_until("the worker leaves", lambda: Worker.count(connection=redis) == 0)
    print("all checks passed")
