"""Django's cache through django-redis: counters that nobody loses, locks, and what the cache can do beyond Django's own."""
import os

from django.conf import settings

url = os.environ["REDIS_URL"]
settings.configure(
    CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url, "KEY_PREFIX": "site"}},
    DJANGO_REDIS_CLOSE_CONNECTION=True,
)

from django.core.cache import cache  # it reads the settings

from checks import at_once, check, raises


def counters():
    cache.set("count", 0, timeout=1000)
    at_once(8, lambda: [cache.incr("count") for _ in range(150)])
    check(cache.get("count"), 1200, "concurrent calls of incr")
    check(0 < cache.ttl("count") <= 1000, True, "the counter's time to live")
    check(cache.decr("count", 200), 1000, "decr")
    raises(ValueError, "incr of a missing key", cache.incr, "missing")
    check(cache.has_key("missing"), False, "a missing key after incr")
    check(cache.incr("new", 5, ignore_key_check=True), 5, "incr that may make the key")
    # What the server can't count, django-redis adds up itself once the script has answered with an error.
    cache.set("large", 2**63 - 1, timeout=1000)
    check(cache.incr("large"), 2**63, "incr beyond 64 bits")
    cache.set("fraction", 1.5)
    check(cache.incr("fraction"), 2.5, "incr of a fraction")


def locks():
    cache.set("sum", 0)

    def work():
        for _ in range(10):
            with cache.lock("lock", timeout=60, sleep=0.005):
                cache.set("sum", cache.get("sum") + 1)

    at_once(8, work)
    check(cache.get("sum"), 80, "increments under a lock")
    check(cache.has_key("lock"), False, "the lock once all have given it back")


def keys():
    cache.set_many({f"user:{i}": {"id": i} for i in range(100)}, timeout=1000)
    check(cache.get_many(["user:1", "user:2", "nobody"]), {"user:1": {"id": 1}, "user:2": {"id": 2}}, "get_many")
    check(cache.add("user:1", "other"), False, "add of a key that exists")
    check(sorted(cache.iter_keys("user:1*")), sorted(cache.keys("user:1*")), "keys found by SCAN and by KEYS")
    check(cache.delete_pattern("user:1*"), 11, "keys deleted by their pattern")
    check(len(cache.keys("user:*")), 89, "keys that are left")
    check([cache.touch("user:2", 10), 0 < cache.ttl("user:2") <= 10], [True, True], "touch")
    check([cache.persist("user:2"), cache.ttl("user:2")], [True, None], "persist")
    check([cache.expire("user:2", 0), cache.ttl("user:2"), cache.get("user:2")], [True, 0, None], "expire at once")
    check([cache.incr_version("user:3"), cache.get("user:3"), cache.get("user:3", version=2)], [2, None, {"id": 3}], "incr_version")


counters()
locks()
keys()
cache.close()
check(cache.get("count"), 1000, "a value after the connections were closed")
cache.clear()
check(cache.keys("*"), [], "keys of a cleared cache")
print("ok")
