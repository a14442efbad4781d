"""Reads lines of a key and a number. Increments the key with redis-py's cluster client, and expects that number."""
import os
import sys

import redis.cluster

host, port = os.environ["SEED"].rsplit(":", 1)
client = redis.cluster.RedisCluster(host=host, port=int(port), password=os.environ["REDIS_TOKEN"], socket_timeout=60)
for line in sys.stdin:
    key, want = line.split()
    got = [client.incr(key), *client.pipeline().get(key).exists("missing").execute()]
    print("ok" if got == [int(want), want.encode(), 0] else f"the replies are {got}", flush=True)
