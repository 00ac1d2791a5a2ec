"""The ACLs that a selection creates, lists and deletes."""

import pytest

from kraft.admin.operations.access.acl_selection import AclSelection
from kraft.admin.operations.errors import OperationError


@pytest.mark.parametrize(
    ("principal", "resource", "is_listed", "is_deleted"),
    [
        ("User:alice", ("topic", "orders"), True, True),
        ("*", ("topic", "orders"), True, False),
        ("alice", ("topic", "*"), True, False),
        ("alice", ("topic", "orders*"), True, False),
        ("alice", ("topic", "ord"), False, False),
        ("alice", ("group", "orders"), False, False),
        ("bob", ("topic", "orders"), False, False),
    ],
)
def test_a_wider_acl_is_listed_but_not_deleted(principal, resource, is_listed, is_deleted):
    (acl,) = AclSelection([principal], [resource], ["read"]).expand()
    selection = AclSelection(["alice"], [("topic", "orders")])
    assert (selection.is_affected_by(acl), selection.matches(acl)) == (is_listed, is_deleted)


@pytest.mark.parametrize(
    "part", [{"operations": ["write"]}, {"hosts": ["127.0.0.1"]}, {"permission": "deny"}]
)
def test_each_part_narrows_a_deletion(part):
    (acl,) = AclSelection(["alice"], [("topic", "orders")], ["read"]).expand()
    assert not AclSelection(["alice"], **part).matches(acl)


@pytest.mark.parametrize(
    ("resource", "operations", "message"),
    [
        (("topic", "orders"), [], "needs a principal, an operation"),
        (("topic", "orders"), ["reed"], "Did you mean 'read'"),
        (("topic", ""), ["read"], "empty name"),
        (("group", "billing"), ["write"], "a group has no operation 'write'"),
        (("group", "billing"), ["producer"], "a group has no operation 'producer'"),
    ],
)
def test_an_acl_without_effect_is_refused(resource, operations, message):
    with pytest.raises(OperationError, match=message):
        AclSelection(["alice"], [resource], operations).expand()


@pytest.mark.parametrize(
    ("principal", "topic", "host", "message"),
    [
        ("bob", "orders", "localhost", "not an IP address"),
        ("bob", "orders", "127.0.0.0/33", "not an IP address"),
        ("intern-*", "orders", "*", "does not support prefix patterns"),
        ("user:bob", "orders", "*", "User:bob"),
        ("bob", "*.secret", "*", "no topic"),
        ("bob", "orders,payments", "*", "no topic"),
    ],
)
def test_a_denial_that_no_request_would_match_is_refused(principal, topic, host, message):
    with pytest.raises(OperationError, match=message):
        AclSelection([principal], [("topic", topic)], ["read"], [host], "deny").expand()


@pytest.mark.parametrize(
    ("principal", "resource", "message"),
    [
        ("bob", ("group", "billing, payroll"), "one literal group name"),
        ("bob", ("group", "*-live"), "one literal group name"),
        ("bob", ("group", "**"), "one literal group name"),
        ("bob", ("transactional-id", "a,b"), "one literal transactional-id name"),
        ("bob", ("topic", ".*"), "begin with a dot"),
        ("bob", ("group", "a;b"), "one literal group name"),
        ("ann;bob", ("topic", "orders"), "as a single name"),
        ("User: ann", ("topic", "orders"), "with a space"),
        ("User:CN=*.example.org", ("topic", "orders"), "does not support patterns"),
        ("OU=shop", ("topic", "orders"), "only a part"),
        ("CN=ann, OU=shop", ("topic", "orders"), "space after a comma"),
    ],
)
def test_a_name_that_reads_like_a_list_or_a_pattern_is_refused(principal, resource, message):
    with pytest.raises(OperationError, match=message):
        AclSelection([principal], [resource], ["describe"], permission="deny").expand()


@pytest.mark.parametrize("principal", ["CN=ann,OU=shop", r"CN=Ann\, B=1", "ann@example.org", "*"])
@pytest.mark.parametrize("group", ["billing export", "$Default", "sales.*", "*"])
def test_usual_names_pass(principal, group):
    assert AclSelection([principal], [("group", group)], ["read"]).expand()


@pytest.mark.parametrize(("typed", "stored"), [("::1", "0:0:0:0:0:0:0:1"), ("::ffff:127.0.0.1", "127.0.0.1")])
def test_an_address_is_spelt_as_the_authorizer_compares_it(typed, stored):
    selection = AclSelection(["bob"], [("topic", "orders")], ["read"], [typed])
    (acl,) = selection.expand()
    assert acl.host == stored
    assert selection.matches(acl)
