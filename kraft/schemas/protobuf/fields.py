"""The fields of a file and of its imports, reduced to the properties that matter to a reader."""

from collections.abc import Sequence

from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    FeatureSet,
    FieldDescriptorProto,
    FileDescriptorProto,
)
from msgspec import Struct

from kraft.schemas.protobuf.descriptors import enums_of, messages_of, oneof_of, scope_of, type_of


class Field(Struct, frozen=True):
    """One field, alike for proto2, proto3 and editions."""

    name: str
    number: int
    kind: str
    """A scalar's keyword, `enum`, `message`, `group` or `map`."""
    type_name: str
    """The qualified name of the enum, message or entry; empty for a scalar."""
    local_type: str
    """A message's name within its package. An imported message may move to another package."""
    shown_type: str
    label: str
    """`singular`, `required` or `repeated`."""
    oneof: str | None
    default: str | None


class Types:
    """The messages and enums of a file and its imports. The file is the last of `files`."""

    def __init__(self, files: Sequence[FileDescriptorProto]) -> None:
        self.package = files[-1].package
        self.own_messages = messages_of(files[-1])
        self._messages = {
            name: (file, message) for file in files for name, message in messages_of(file).items()
        }
        self.enums = {
            name: {value.name: value.number for value in enum.value}
            for file in files
            for name, enum in enums_of(file).items()
        }

    def fields(self, name: str) -> dict[int, Field]:
        """The fields of a message by their numbers."""
        file, message = self._messages[name]
        return {field.number: self._field(file, message, field) for field in message.field}

    def _field(self, file: FileDescriptorProto, owner: DescriptorProto, field: FieldDescriptorProto) -> Field:
        features = field.options.features
        kind = FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()
        shown = type_of(field).lstrip(".")
        home, target = self._messages.get(field.type_name, (file, owner))
        if kind == "message":
            encoding = features.message_encoding or file.options.features.message_encoding
            if target.options.map_entry:
                kind = "map"
                shown = f"map<{', '.join(type_of(part).lstrip('.') for part in target.field)}>"
            elif encoding == FeatureSet.DELIMITED and not owner.options.map_entry:
                kind = "group"
        label = {field.LABEL_REPEATED: "repeated", field.LABEL_REQUIRED: "required"}.get(
            field.label, "singular"
        )
        return Field(
            name=field.name,
            number=field.number,
            kind=kind,
            type_name=field.type_name,
            local_type=field.type_name.removeprefix(scope_of(home)),
            shown_type=f"{kind} {shown}" if kind in ("enum", "group") else shown,
            label="required" if features.field_presence == FeatureSet.LEGACY_REQUIRED else label,
            oneof=None if oneof_of(field) is None else owner.oneof_decl[field.oneof_index].name,
            default=field.default_value if field.HasField("default_value") else None,
        )
