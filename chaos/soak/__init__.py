"""The soak: churns short-lived things for a long time, and judges whether anything grows with age."""
