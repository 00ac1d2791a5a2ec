"""A leader's uploads. Begin with `uploader`; `logstore.remote.upload` has the rules."""
