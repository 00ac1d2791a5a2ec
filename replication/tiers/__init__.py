"""The replicas of tiered topics: which records they may lack, and how a follower skips them."""
