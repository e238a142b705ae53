"""Lets old releases of kafka-python and aiokafka run on a current Python. Import it before the client.

The matrix installs six and setuptools only beside the releases that need them.
"""

import contextlib
import sys

# kafka-python 2.0.2 bundles a copy of six whose import hook Python no longer calls.
with contextlib.suppress(ModuleNotFoundError):
    import six

    sys.modules["kafka.vendor.six.moves"] = six.moves

# aiokafka 0.7 imports distutils, which Python no longer has. Importing setuptools provides it.
with contextlib.suppress(ModuleNotFoundError):
    import setuptools  # noqa: F401
