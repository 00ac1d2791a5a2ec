"""The workers' URLs. Like a module of views, this module connects a receiver."""

from tests.sdk.django.tasks import paid

paid.connect(lambda **_: "receipt", weak=False)
urlpatterns: list[object] = []
