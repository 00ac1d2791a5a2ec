"""Writes the matches of a search again. Keys and values keep their bytes, and by default headers too.

Dead letters go through the SDK's replay: by default back to their origin, and each dead letter only once.
"""
