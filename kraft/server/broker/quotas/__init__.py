"""Limits on the rates of clients' requests and connections. Begin with `client_quotas`."""
