"""Writes each key that it reads from its input with a Redis Cluster client, and reads it back in a pipeline."""
import os
import sys
import time

import redis.cluster

host, port = os.environ["SEED"].rsplit(":", 1)
client = None
for line in sys.stdin:
    key, end = line.strip(), time.time() + float(os.environ["RETRY_SECONDS"])
    while True:
        try:
            client = client or redis.cluster.RedisCluster(host=host, port=int(port), password=os.environ["REDIS_TOKEN"], socket_timeout=60)
            client.set(key, "v")
            assert client.pipeline().get(key).exists("missing").execute() == [b"v", 0]
            break
        except (redis.RedisError, redis.exceptions.RedisClusterException):
            if time.time() > end:
                raise
            client = None  # A client of redis-py 4.3 can't reload the slots once its primary has died.
            time.sleep(0.01)
    print("ok", flush=True)
