"""The broker's side of `kraft backups list`, `describe`, `verify` and `repair`."""
