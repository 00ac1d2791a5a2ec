"""Clients' connections: listeners, TLS, logins, frames and responses. Begin with `connection`."""
