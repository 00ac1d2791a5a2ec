"""Operations on mirrors, which copy another cluster's topics with their offsets (KIP-1279)."""
