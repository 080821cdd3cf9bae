"""Plays many histories on the twins, prints each difference, and exits with 1 if there is one."""

import argparse
import logging
import sys

from tests.stateful.twins.compare import play_seed, shrink
from tests.stateful.twins.guests import GUEST_TWINS
from tests.stateful.twins.twin import OWNER_TWINS


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--histories", type=int, default=1)
    parser.add_argument("--shrink", action="store_true", help="drop the calls that do not matter")
    parser.add_argument("--guests", action="store_true", help="call from connected processes")
    arguments = parser.parse_args()
    twins = GUEST_TWINS if arguments.guests else OWNER_TWINS
    logging.disable(logging.CRITICAL)
    failed = []
    for seed in range(arguments.first, arguments.first + arguments.histories):
        if found := play_seed(seed, twins):
            failed.append(seed)
            print(f"seed {seed}: {shrink(found) if arguments.shrink else found}\n", flush=True)
    print(f"{arguments.histories} histories; seeds with a difference: {failed}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
