"""The GUIDs of schemas."""

from hashlib import md5

from kraft.schemas.identity import guid_of


def test_a_guid_is_the_digest_of_text_and_references() -> None:
    assert guid_of('"é"', [("name", "subject", 258)]).bytes == md5('"é"namesubject\0\0\1\2'.encode()).digest()


def test_a_contract_counts_but_not_the_order_of_its_keys() -> None:
    contracts = [(None, None), ({}, None), (None, {}), ({"a": "bc"}, None), ({"ab": "c"}, None)]
    assert len({guid_of("{}", (), *contract) for contract in contracts}) == len(contracts)
    assert guid_of("{}", (), {"a": 1, "b": 2}) == guid_of("{}", (), {"b": 2, "a": 1})
