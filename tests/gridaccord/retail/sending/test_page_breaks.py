"""The tables of an invoice keep their headers across pages."""

from io import BytesIO

import pytest
from reportlab.platypus import SimpleDocTemplate

from gridaccord.retail.documents.content import Row, Text
from gridaccord.retail.documents.pdf import Printer
from tests.gridaccord.retail.sending.support import pdf_text

pytestmark = pytest.mark.slow


def test_a_table_has_one_header_on_each_page_wherever_it_ends():
    for count in range(46, 56):
        rows = [Row([[Text("Quantity")]] * 4, "head"), *[Row([[Text("x")]] * 4)] * count]
        document = SimpleDocTemplate(stream := BytesIO())
        document.build([Printer([])._table(rows)])
        assert pdf_text(stream.getvalue()).count("Quantity") == 4 * document.page
    assert document.page == 2
