# The fixture `oprc` is a server with the classes of this project.
pytest_plugins = ["oprc_sdk.pytest_plugin"]
