"""A Celery application that finds its broker and its results by Sentinel's commands. By itself it has a task done for each line that it reads."""
import os
import sys

import celery

where = os.environ["SENTINELS"].split(",")
url = ";".join(f"sentinel://:{os.environ['REDIS_TOKEN']}@{address}/1" for address in where)
app = celery.Celery("sentinel_celery", broker=url, backend=url)
app.conf.broker_transport_options = app.conf.result_backend_transport_options = {"master_name": "mymaster"}
app.conf.broker_connection_max_retries = None


@app.task
def add(x, y):
    return x + y


if __name__ == "__main__":
    for line in sys.stdin:
        assert add.delay(20, 22).get(timeout=60) == 42
        print("ok", flush=True)
