"""Certificates, users and clients' files for a secure cluster."""

PASSWORD_FILE = "clients/passwords.json"
"""Lies below the directory of each local cluster that has run securely."""

ADMIN, WRITER, READER = USERS = ("admin", "writer", "reader")
