"""Functions that run inside the class.

Each gets the URL of the API, and raises an exception if a result is wrong.
"""
