"""JSON Schema, drafts 4 to 2020-12. Begin with `schema`; `validation` checks documents."""
