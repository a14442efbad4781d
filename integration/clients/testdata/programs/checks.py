"""What the programs share."""
import os
import sys
import threading
import traceback


def check(got, want, what):
    if got != want:
        sys.exit(f"{what}: got {got!r}, want {want!r}")


def raises(error, what, f, *args, **kwargs):
    """Requires that f raises an error of this type, and returns it."""
    try:
        got = f(*args, **kwargs)
    except error as e:
        return e
    sys.exit(f"{what}: got {got!r}, want {error.__name__}")


def at_once(n, f):
    """Calls f in n threads, and returns their results. A failure ends the program: others may wait for what failed."""
    results, start = [], threading.Barrier(n)

    def run():
        start.wait()
        try:
            results.append(f())
        except BaseException:
            traceback.print_exc()
            os._exit(1)

    threads = [threading.Thread(target=run) for _ in range(n)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    return results
