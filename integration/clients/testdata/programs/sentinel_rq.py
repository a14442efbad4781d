"""The settings of an RQ worker that finds its server by Sentinel's commands. By itself it has a job done for each line that it reads."""
import os
import sys
import time

import redis
import rq
from rq.cli.helpers import get_redis_from_config

SENTINEL = {
    "INSTANCES": [tuple(address.split(":")) for address in os.environ["SENTINELS"].split(",")],
    "PASSWORD": os.environ["REDIS_TOKEN"],
    "DB": 2,
}


def add(queue):
    job = queue.enqueue("operator.add", 20, 22)
    while not job.is_finished:
        time.sleep(0.05)
    assert job.result == 42
    # RQ ends a worker whose write is cut short by the primary's death, and keeps one that waits for a job.
    while [w.state for w in rq.Worker.all(queue=queue)] != ["idle"]:
        time.sleep(0.05)
    time.sleep(0.5)  # for the heartbeats between "idle" and the wait, which leave nothing else to ask for


if __name__ == "__main__":
    jobs = rq.Queue(connection=get_redis_from_config({"SENTINEL": SENTINEL}))
    for line in sys.stdin:
        while True:
            try:
                add(jobs)
                break
            except redis.ConnectionError:
                time.sleep(0.1)
        print("ok", flush=True)
