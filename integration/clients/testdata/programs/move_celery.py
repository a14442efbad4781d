"""A Celery application that uses no pub/sub. By itself it has a task done for each line that it reads."""
import os
import sys

import celery
import redis
import redis.backoff
import redis.retry

url = f"redis://:{os.environ['REDIS_TOKEN']}@{os.environ['SENTINELS']}/1"
app = celery.Celery("move_celery", broker=url)
app.conf.worker_enable_remote_control = False
reports = redis.Redis.from_url(url, retry=redis.retry.Retry(redis.backoff.NoBackoff(), 3), retry_on_error=[redis.ConnectionError])


@app.task
def report(n):
    reports.lpush("reports", n)


if __name__ == "__main__":
    for n, _ in enumerate(sys.stdin):
        report.delay(n)
        got = reports.brpop("reports", timeout=60)
        assert got == (b"reports", b"%d" % n), (n, got)
        print("ok", flush=True)
