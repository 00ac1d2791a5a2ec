"""Certificates, users and clients' files for a secure cluster."""

PASSWORD_FILE = "clients/passwords.json"
"""Lies below the directory of each local cluster that has run securely."""

USERS = ("admin", "writer", "reader")
ADMIN, WRITER, READER = USERS
