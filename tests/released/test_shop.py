"""The project examples/shop of a release, which is stored in the folder `shop`, goes on working."""

import shutil
import subprocess
import sys

import pytest

from tests.released.releases import find_stored
from tests.support.waiting import TIMEOUT


@pytest.mark.slow
@pytest.mark.posix
@pytest.mark.parametrize("shop", find_stored("shop"), ids=lambda path: path.parent.name)
def test_the_tests_of_the_shop_of_a_release_pass(shop, tmp_path):
    project = shutil.copytree(shop, tmp_path / "shop")
    subprocess.run([sys.executable, "-m", "pytest"], cwd=project, check=True, timeout=TIMEOUT)
