"""Locks of python3-redis: who has one is alone, prolongs it, and gives back no lock but its own."""
import asyncio
import os

import redis
import redis.asyncio
from redis.exceptions import LockError, LockNotOwnedError

from checks import at_once, check, raises

url = os.environ["REDIS_URL"]
# A connection to a replica sees all that came before its own last write. So workers share no pool, and r writes before it reads their results.
r = redis.Redis.from_url(url)


def alone():
    """What is read and written under a lock is never lost."""

    def work():
        own = redis.Redis.from_url(url)
        for _ in range(15):
            with own.lock("lock", timeout=60, sleep=0.005):
                own.set("count", int(own.get("count") or 0) + 1)

    at_once(8, work)
    r.delete("nothing")
    check(int(r.get("count")), 120, "increments under a lock")
    check(r.exists("lock"), 0, "the lock once all have given it back")


def prolong():
    lock = r.lock("long", timeout=100)
    check(lock.acquire(), True, "a free lock")
    check(r.lock("long").acquire(blocking=False), False, "a lock that is held")
    lock.extend(1000)
    check(1000 < r.ttl("long") <= 1100, True, "a lock prolonged by 1,000 s")
    lock.extend(10, replace_ttl=True)
    check(0 < r.ttl("long") <= 10, True, "a lock prolonged to 10 s")
    lock.reacquire()
    check(10 < r.ttl("long") <= 100, True, "a lock that begins anew")
    lock.release()
    raises(LockError, "a lock given back twice", lock.release)
    check(r.lock("forever").acquire(), True, "a lock without an end")
    check(r.ttl("forever"), -1, "its time to live")


def lost():
    """A lock that has run out is another's, or nobody's."""
    late = [r.lock("lost", timeout=0.01, thread_local=False) for _ in range(3)]
    for lock in late:
        check(lock.acquire(sleep=0.001), True, "a lock after the one before has run out")
    owner = r.lock("lost", timeout=100, sleep=0.001)
    check(owner.acquire(), True, "a lock that has run out")
    for lock, use in zip(late, (lambda l: l.release(), lambda l: l.extend(10), lambda l: l.reacquire())):
        raises(LockNotOwnedError, "another's lock", use, lock)
    check(owner.owned(), True, "the lock after others tried to use it")
    r.delete("lost")
    raises(LockNotOwnedError, "a lock that is gone", owner.release)


async def in_one_thread():
    async def work():
        async with redis.asyncio.Redis.from_url(url) as client:
            for _ in range(5):
                async with client.lock("async-lock", timeout=60, sleep=0.001):
                    await client.set("async-count", int(await client.get("async-count") or 0) + 1)

    await asyncio.gather(*(work() for _ in range(8)))
    r.delete("nothing")
    check(int(r.get("async-count")), 40, "increments under a lock of asyncio")


alone()
prolong()
lost()
asyncio.run(in_one_thread())
print("ok")
