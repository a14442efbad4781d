"""A Celery application with its broker and results in one server: the worker's tasks, and what is asked of them."""
import os

import celery.result
import redis

from checks import check

url = os.environ["REDIS_URL"]
app = celery.Celery("celery_tasks", broker=url, backend=url)
app.conf.beat_schedule = {"tick": {"task": "celery_tasks.tick", "schedule": 0.5}}
# A worker's start looks for what dead workers have taken and not done: here at once, not after an hour.
app.conf.broker_transport_options = {"visibility_timeout": 0}


@app.task
def add(x, y):
    return x + y


@app.task
def total(numbers):
    return sum(numbers)


@app.task(bind=True, max_retries=3)
def third_time(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0)
    return self.request.retries


@app.task
def broken():
    raise ValueError("on purpose")


@app.task
def tick():
    redis.Redis.from_url(url).rpush("ticks", "tick")


def die():
    """Takes a task as a worker does, and ends before it is done."""
    add.apply_async((20, 22), task_id="taken")
    with app.connection_for_read() as connection:
        connection.SimpleQueue("celery").get(timeout=60)
        os._exit(0)


def main():
    check(add.delay(2, 3).get(timeout=60), 5, "a task")
    check(third_time.delay().get(timeout=60), 2, "a task that is retried")
    check(str(broken.delay().get(timeout=60, propagate=False)), "on purpose", "a task that fails")
    check(celery.group(add.s(i, i) for i in range(10))().get(timeout=60), list(range(0, 20, 2)), "a group")
    check(celery.chord((add.s(i, i) for i in range(10)), total.s())().get(timeout=60), 90, "a chord")
    check(celery.chain(add.s(1, 2), add.s(4))().get(timeout=60), 7, "a chain")
    check(len(app.control.ping(timeout=60, limit=1)), 1, "workers that answer a broadcast")
    check(celery.result.AsyncResult("taken", app=app).get(timeout=60), 42, "a task that a dead worker had taken")
    print("ok")


def await_ticks():
    ticks = redis.Redis.from_url(url)
    check([ticks.blpop("ticks", timeout=60) is not None for _ in range(2)], 2 * [True], "tasks of a schedule")
    print("ok")


if __name__ == "__main__":
    main()
