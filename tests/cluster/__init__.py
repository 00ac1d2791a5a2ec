"""Makes this folder a package, so that its shared cluster stops before other tests run."""
