"""Logins with Kerberos, by the SASL mechanism GSSAPI. A node never talks to the KDC.

| module | job |
| --- | --- |
| `start` | points the Kerberos library at its files, and checks the keytabs |
| `acceptor` | a listener's service principal, which accepts tickets |
| `exchange` | the messages of one login |
| `local_names` | turns a Kerberos principal into a user name |

Only `acceptor` and `exchange` load the library `gssapi`. The client's side is in `kraft.client.security`.
"""
