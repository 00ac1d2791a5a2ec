"""The shop's tests, as a project writes them for `manage.py test`."""

from datetime import timedelta

import django
from django.contrib.auth.models import Permission, User
from django.db import IntegrityError
from django.test import TestCase, TransactionTestCase
from django.utils import timezone

from kraft.django.testing import run_tasks

if django.VERSION >= (6, 0):
    from django.tasks import task
else:
    from django_tasks import task

PAGE = "/admin/kraft/listedtask/"


@task
def sign_up(name):
    User.objects.create(username=name)
    greet.enqueue(name)


@task
def greet(name):
    return f"Hello, {name}"


class Tasks(TestCase):
    def test_due_tasks_run_with_the_tasks_that_they_enqueue(self):
        sign_up.enqueue("Ada")
        greet.using(run_after=timezone.now() + timedelta(days=7)).enqueue("Bob")
        assert [result.return_value for result in run_tasks()] == [None, "Hello, Ada"]
        assert [result.return_value for result in run_tasks(scheduled=True)] == ["Hello, Bob"]

    def test_a_database_error_fails_only_its_task(self):
        User.objects.create(username="Ada")
        sign_up.enqueue("Ada")
        (result,) = run_tasks()
        assert result.errors[0].exception_class is IntegrityError
        assert User.objects.count() == 1


class Commits(TransactionTestCase):
    def test_a_committed_task_waits_for_the_test(self):
        result = greet.enqueue("Ada")
        run_tasks()
        result.refresh()
        assert result.return_value == "Hello, Ada"


class Admin(TestCase):
    def setUp(self):
        self.user = User.objects.create(username="<b>", is_staff=True, is_superuser=True)
        self.client.force_login(self.user)
        self.failed = sign_up.enqueue("<b>")
        run_tasks()
        self.waiting = greet.enqueue("Ada")

    def act(self, action):
        form = {"action": action, "_selected_action": [self.failed.id, self.waiting.id]}
        return self.client.post(PAGE, form, follow=True)

    def test_the_pages_show_errors_and_arguments(self):
        listing = self.client.get(PAGE, {"status": "FAILED", "q": "sign_up"})
        self.assertContains(listing, "IntegrityError")
        self.assertNotContains(listing, self.waiting.id)
        self.assertContains(self.client.get(PAGE, {"q": self.waiting.id}), "cases.greet")
        details = self.client.get(f"{PAGE}{self.failed.id}/change/")
        self.assertContains(details, "UNIQUE constraint failed")
        self.assertContains(details, "&quot;&lt;b&gt;&quot;")
        assert self.client.post(f"{PAGE}{self.failed.id}/change/", {"status": "READY"}).status_code == 403

    def test_the_actions_say_what_they_have_left_out(self):
        self.assertContains(self.act("enqueue_again"), "Tasks enqueued again: 1 of 2.")
        self.assertContains(self.act("cancel"), "Tasks cancelled: 1 of 2.")
        assert [result.task.name for result in run_tasks()] == ["sign_up"]

    def test_an_action_on_fitting_tasks_leaves_nothing_out(self):
        for action, result, verb in (
            ("enqueue_again", self.failed, "enqueued again"),
            ("cancel", self.waiting, "cancelled"),
        ):
            page = self.client.post(PAGE, {"action": action, "_selected_action": [result.id]}, follow=True)
            self.assertContains(page, f'<li class="success">Tasks {verb}: 1.</li>', html=True)

    def test_a_viewer_cannot_act(self):
        User.objects.update(is_superuser=False)
        self.user.user_permissions.add(Permission.objects.get(codename="view_listedtask"))
        self.act("cancel")
        self.act("enqueue_again")
        assert [result.id for result in run_tasks()] == [self.waiting.id]
