"""Jobs of RQ: enqueue asks for them before a worker runs, and results says whether it has done them."""
import datetime
import os

import redis
import rq

from checks import check

connection = redis.Redis.from_url(os.environ["REDIS_URL"])
queue = rq.Queue(connection=connection)


def add(x, y):
    return x + y


def count_to(key, n):
    """Fails until it is called for the n-th time."""
    got = connection.incr(key)
    if got < n:
        raise RuntimeError(f"{got} of {n}")
    return got


def broken():
    raise ValueError("on purpose")


def after():
    return sum(job.result for job in rq.get_current_job().fetch_dependencies())


def empty():
    """Takes back what no worker has begun."""
    other = rq.Queue("other", connection=connection)
    for i in range(3):
        other.enqueue(add, i, i, job_id=f"other-{i}")
    other.enqueue(after, depends_on="other-0", job_id="dependent")
    check([other.empty(), other.count], [3, 0], "jobs taken back, and left")
    other.enqueue(add, 1, 2, job_id="other")
    other.delete()
    check(connection.keys("rq:job:other*"), [], "keys of jobs taken back")


def enqueue():
    queue.enqueue(add, 1, 2, job_id="add")
    queue.enqueue(broken, job_id="broken")
    queue.enqueue(count_to, "tries", 3, retry=rq.Retry(max=5), job_id="retried")
    queue.enqueue(after, depends_on=["add", "retried"], job_id="after")
    past = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(minutes=1)
    queue.enqueue_at(past, add, 3, 4, job_id="scheduled")
    for i in range(5):
        queue.enqueue(add, i, i, job_id=f"add-{i}")


def results():
    want = {"add": 3, "retried": 3, "after": 6, "scheduled": 7} | {f"add-{i}": 2 * i for i in range(5)}
    check({name: rq.job.Job.fetch(name, connection=connection).result for name in want}, want, "results")
    check(queue.failed_job_registry.get_job_ids(), ["broken"], "failed jobs")
    check("on purpose" in rq.job.Job.fetch("broken", connection=connection).exc_info, True, "why the job failed")
    left = [queue.finished_job_registry.count, queue.count, queue.scheduled_job_registry.count]
    check(left, [len(want), 0, 0], "jobs that are finished, queued and scheduled")

    queue.failed_job_registry.requeue("broken")
    check([queue.job_ids, queue.failed_job_registry.count], [["broken"], 0], "jobs queued and failed after the failed one was put back")
    rq.cancel_job("broken", connection=connection)
    check([queue.job_ids, queue.canceled_job_registry.get_job_ids()], [[], ["broken"]], "jobs queued and canceled after that")
