"""The share groups (KIP-932) of one broker. A broker has three roles for them, each with its folder:

    folder     role                                          core
    leader/    a partition's leader: the records in flight   coordinator/share/
    groups/    a group's coordinator: members and offsets    coordinator/group/share/
    state/     the share coordinator: the stored state       coordinator/share_state/

`shares.py` joins the three as one part of the broker. Clients' requests come from `handlers/shares/`, where
`share_acknowledge.py` lists the steps of an acknowledgement.
"""
