"""Responds with the length of the body that Django has read."""
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import re_path

settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
urlpatterns = [re_path("", lambda request: HttpResponse(f"{len(request.body)} bytes\n"))]
application = get_wsgi_application()
