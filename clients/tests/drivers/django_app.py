"""A Django project in one file, for gunicorn. Its quota's name is in `QUOTA`."""

import os

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpResponse
from django.urls import path
from fermata_client import Fermata

settings.configure(
    ALLOWED_HOSTS=["*"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    DEBUG_PROPAGATE_EXCEPTIONS=True,
    ROOT_URLCONF=__name__,
    SECRET_KEY="test",
)
quota = Fermata().quota(os.environ["QUOTA"])


def query(request):
    with connection.cursor() as cursor:
        return HttpResponse(cursor.execute("SELECT 42").fetchone()[0])


def take(request):
    return HttpResponse(quota.try_take().ok)


urlpatterns = [path("query", query), path("take", take), path("permit", quota(query))]
application = get_wsgi_application()
