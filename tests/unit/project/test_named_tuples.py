"""The fast constructors of named tuples."""

import pytest

from corosyncd.totem.wire import make_orf_token


@pytest.mark.pure
def test_pure_build_checks_the_number_of_fields():
    with pytest.raises(TypeError, match="got 2"):
        make_orf_token((1, 2))
