import os
import tempfile

# Gives every test its own queue in memory, with a virtual clock: the fixture `bunqueue`.
pytest_plugins = ["bunqueue_py.testing.recording"]

# The tests replace the queue and the mail service, so nothing is written to this folder.
os.environ["SHOP_DATA"] = tempfile.gettempdir()
