"""Protobuf schemas. Begin with `schema`.

| module | job |
| --- | --- |
| `compiling` | turns texts and base64 descriptors into checked descriptors |
| `dialect`, `built_in` | the spellings and imports that Confluent's registry takes and protoc does not |
| `custom_options` | removes the options that another registry has stored and protoc refuses |
| `protoc` | runs the compiler; the only module that uses files or processes |
| `printing`, `options`, `spelling` | the text that a registry stores |
| `proto_text` | the text that the SDK sends for a generated class; needs no compiler |
| `compatibility`, `value_changes` | refusals and warnings |
| `json_values`, `exact_values` | messages as JSON |
| `descriptors`, `fields` | views of descriptors |
"""
