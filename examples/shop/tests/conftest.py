import os
import tempfile

# The tests replace the queue and the mail service, so nothing is written to this folder.
os.environ["SHOP_DATA"] = tempfile.gettempdir()
