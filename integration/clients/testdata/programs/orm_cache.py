"""Django's queries cached by cacheops: a saved row takes out just the results that it belongs to, and one caller computes for all."""
import os

import django
from django.conf import settings

url = os.environ["REDIS_URL"]
settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    INSTALLED_APPS=["cacheops"],
    CACHEOPS_REDIS=url,
    CACHEOPS={"*.*": {"ops": "all", "timeout": 1000}},
    DEFAULT_AUTO_FIELD="django.db.models.AutoField",
)
django.setup()

from cacheops import cached_as, invalidate_all, invalidate_obj
from cacheops.redis import redis_client
from django.db import connection, models
from django.test.utils import CaptureQueriesContext

from checks import at_once, check


class Book(models.Model):
    shelf = models.CharField(max_length=10)
    year = models.IntegerField(null=True)
    lent = models.BooleanField(default=False)

    class Meta:
        app_label = "library"


def asked(query):
    """Returns a query's result, and how often the database was asked."""
    with CaptureQueriesContext(connection) as queries:
        return query(), len(queries)


def invalidation():
    a = Book.objects.create(shelf="a", year=1999)
    Book.objects.create(shelf="b", year=None)
    queries = {
        "on a": lambda: Book.objects.filter(shelf="a").count(),
        "on b": lambda: Book.objects.filter(shelf="b", lent=False).count(),
        "without a year": lambda: Book.objects.filter(year=None).count(),
        "of 1999 or on b": lambda: Book.objects.filter(models.Q(year=1999) | models.Q(shelf="b")).count(),
    }

    def ask():
        return {name: asked(query) for name, query in queries.items()}

    check(ask(), {"on a": (1, 1), "on b": (1, 1), "without a year": (1, 1), "of 1999 or on b": (2, 1)}, "queries for the first time")
    check(ask(), {"on a": (1, 0), "on b": (1, 0), "without a year": (1, 0), "of 1999 or on b": (2, 0)}, "queries again")
    Book.objects.create(shelf="a", year=2000)
    check(ask(), {"on a": (2, 1), "on b": (1, 0), "without a year": (1, 0), "of 1999 or on b": (2, 0)}, "after a new book on a")
    a.shelf, a.lent = "b", True
    a.save()
    check(ask(), {"on a": (1, 1), "on b": (1, 0), "without a year": (1, 0), "of 1999 or on b": (2, 1)}, "after a book was moved")
    invalidate_all()
    check(redis_client.keys("*"), [], "keys after all was taken out")


def one_for_all():
    calls = []

    @cached_as(Book.objects.filter(shelf="a"), timeout=1000, lock=True)
    def report():
        calls.append("call")
        return len(calls)

    check(at_once(8, report), 8 * [1], "a report that eight ask for at once")
    invalidate_obj(Book(shelf="a"))
    check(at_once(8, report), 8 * [2], "the report after a change")


with connection.schema_editor() as editor:
    editor.create_model(Book)
invalidation()
one_for_all()
print("ok")
