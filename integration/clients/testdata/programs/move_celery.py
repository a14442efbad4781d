"""A Celery application with default settings, whose results arrive by pub/sub. By itself it has a task done for each line that it reads."""
import os
import sys

import celery

url = f"redis://:{os.environ['REDIS_TOKEN']}@{os.environ['SENTINELS']}/1"
app = celery.Celery("move_celery", broker=url, backend=url)


@app.task
def double(n):
    return 2 * n


if __name__ == "__main__":
    for n, _ in enumerate(sys.stdin):
        got = double.delay(n).get(timeout=60)
        assert got == 2 * n, (n, got)
        print("ok", flush=True)
