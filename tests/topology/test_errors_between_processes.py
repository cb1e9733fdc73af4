"""An error in a worker process reaches the program that started it."""

import pickle

import pytest

from topology.errors import GridError
from topology.tables.numbers import CellError


@pytest.mark.parametrize("error", [GridError("a.csv", "line 2", "is blank", "fill it"), CellError("is bad", "mend it")])
def test_an_error_keeps_its_class_message_and_fields(error):
    again = pickle.loads(pickle.dumps(error))
    assert (type(again), str(again), vars(again)) == (type(error), str(error), vars(error))
