"""Flask-Limiter: of requests that come at once exactly as many get through as the limit says."""
import os
import time

import flask
import flask_limiter

from checks import at_once, check

url = os.environ["REDIS_URL"]


def site(strategy):
    """A site that knows its users by the address that they ask for."""
    app = flask.Flask(strategy)
    limiter = flask_limiter.Limiter(
        lambda: flask.request.args["user"], app=app, storage_uri=url, strategy=strategy, key_prefix=strategy, headers_enabled=True
    )

    @app.get("/hour")
    @limiter.limit("20/hour")
    def hour():
        return "page"

    @app.get("/second")
    @limiter.limit("1/second")
    def second():
        return "page"

    @app.get("/both")
    @limiter.limit("30/minute;5/hour")
    def both():
        return "page"

    return app, limiter


def get(app, page, user):
    return app.test_client().get(page, query_string={"user": user})


for strategy in "fixed-window", "moving-window":
    app, limiter = site(strategy)

    def visit():
        return [get(app, "/hour", "ann").status_code for _ in range(6)]

    codes = sum(at_once(8, visit), [])
    check([codes.count(200), codes.count(429)], [20, 28], f"{strategy}: requests that get through, and others")

    first = get(app, "/hour", "bob")
    check([first.status_code, first.headers["X-RateLimit-Remaining"]], [200, "19"], f"{strategy}: another user")
    until = int(first.headers["X-RateLimit-Reset"]) - time.time()
    check(3500 < until <= 3602, True, f"{strategy}: {until} seconds until the window ends")
    check([get(app, "/both", "eve").status_code for _ in range(6)], 5 * [200] + [429], f"{strategy}: two limits")

    # The test's client may take a second between two requests, so the second one isn't always refused.
    get(app, "/second", "ann")
    deadline = time.monotonic() + 30
    while get(app, "/second", "ann").status_code == 429 and time.monotonic() < deadline:
        time.sleep(0.05)
    check(time.monotonic() < deadline, True, f"{strategy}: a window that ends")

    limiter.reset()
    check(get(app, "/hour", "ann").status_code, 200, f"{strategy}: a request after a reset")
print("ok")
