"""Django's own routing, and its own cast of an id to an integer key, as in Job.objects.get(pk=job)."""
import logging

from django.conf import settings
from django.core.exceptions import ValidationError
from django.core.wsgi import get_wsgi_application
from django.db.models import IntegerField
from django.http import HttpResponse, HttpResponseNotFound
from django.urls import path, re_path

import wsgi

settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
logging.disable()


def update(request, job):
    try:
        return HttpResponse(str(IntegerField().get_prep_value(job)))
    except (ValueError, ValidationError):
        return HttpResponseNotFound()


urlpatterns = [
    path("jobs/<int:job>", update),
    re_path(r"^jobs/(?P<job>\d+)/$", update),
    path("jobs/<str:job>", update),
    path("jobs/<str:job>/state", update),
]

wsgi.respond(get_wsgi_application())
