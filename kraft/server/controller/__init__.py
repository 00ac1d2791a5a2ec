"""The shell around `metadata.controller` and the quorum. Begin with `service`."""
