"""The pieces of `BucketAccess`: open stores, loaded catalogs and index pages."""
