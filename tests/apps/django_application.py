"""Django's cache and its sessions. Usage: django_application.py PORT"""

import sys
import time
from wsgiref.simple_server import make_server

import django
import redis_settings  # those of docs/redis/applications.md
from django.conf import settings

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"], ROOT_URLCONF=__name__, SECRET_KEY="of a test",
    DEBUG_PROPAGATE_EXCEPTIONS=True,
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    **{name: value for name, value in vars(redis_settings).items() if name.isupper()})
django.setup()

from django.core.cache import cache  # noqa: E402
from django.http import HttpResponse  # noqa: E402
from django.urls import path  # noqa: E402


def raises(function, *arguments):
    try:
        function(*arguments)
    except ValueError:
        return True
    return False


def check_cache(_):
    cache.set("a b", {"list": [1, "zwölf"]}, 60)
    cache.set("kept", 5, None)
    assert cache.get("a b") == {"list": [1, "zwölf"]}
    assert cache.add("new", "v", 1) and not cache.add("new", "w", 1)
    assert cache.touch("new", 60) and not cache.touch("none", 60)
    assert cache.incr("kept", 3) == 8 and cache.decr("kept") == 7
    assert raises(cache.incr, "none")
    cache.set_many({"one": 1, "two": [2]}, 60)
    assert cache.get_many(["one", "none", "two"]) == {"one": 1, "two": [2]}
    assert cache.get_or_set("computed", lambda: "once") == "once"
    cache.set("a b", "brief", 1)
    time.sleep(1.2)
    assert cache.get("a b", "gone") == "gone"
    assert cache.get("new") == "v" and cache.get("kept") == 7
    assert cache.delete("new") and "new" not in cache
    cache.delete_many(["one", "none"])
    assert "one" not in cache and "two" in cache
    cache.clear()
    assert "two" not in cache
    return HttpResponse("works")


def login(request):
    request.session["user"] = request.GET["user"]
    request.session.cycle_key()
    return HttpResponse(request.session["user"])


def logout(request):
    request.session.flush()
    return user(request)


def user(request):
    return HttpResponse(request.session.get("user", "nobody"))


urlpatterns = [path("cache", check_cache), path("login", login), path("logout", logout),
               path("user", user)]

if __name__ == "__main__":
    from django.core.wsgi import get_wsgi_application
    make_server("127.0.0.1", int(sys.argv[1]), get_wsgi_application()).serve_forever()
