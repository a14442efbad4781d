"""Writes each key that it reads from its input through the primary, which it finds by Sentinel's commands."""
import os
import sys
import time

import redis
import redis.sentinel

addresses = [a.rsplit(":", 1) for a in os.environ["SENTINELS"].split(",")]
sentinel = redis.sentinel.Sentinel([(host, int(port)) for host, port in addresses], socket_timeout=5)
primary = sentinel.master_for("mymaster", username=os.environ["REDIS_USER"], password=os.environ["REDIS_TOKEN"])
for line in sys.stdin:
    end = time.time() + 60
    while True:
        try:
            primary.set(line.strip(), "v")
            break
        except redis.RedisError as e:
            if time.time() > end:
                sys.exit(str(e))
            time.sleep(0.01)
    print("ok", flush=True)
