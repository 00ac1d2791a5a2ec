"""Builds the manual as a site with search: `make docs`.

Zensical renders the pages that GitHub shows too. The pages link to files all over the repository, so they are
first gathered in one folder, in the repository's layout. The navigation is read from docs/README.md.
"""
