"""Number formats for the tests of Python and of the Studio's scripts."""

SPREADSHEET_FORMATS = [
    ('#,##0,"k"', 1234567, "1,235k", r"#,##0,\k"),
    ('0.0,," M"', -1250000, "-1.3 M", r"0.0,,\ \M"),
    ("0,", 499, "0", "0,"),
    ('0.0"%"', 12.34, "12.3%", r"0.0\%"),
    (r"0\%", 12, "12%", r"0\%"),
    ('0% "of 100%"', 0.5, "50% of 100%", r"0%\ \o\f\ \1\0\0\%"),
    ("0 m2", 7, "7 m2", r"0\ \m\2"),
]
"""Each with a value, the text that a spreadsheet shows for it, and the format that a workbook gets."""

REFUSED_FORMATS = ["0_)", "0*-", "?0", "0@", "[Red]0", "0/2", "0.5", "0%%", ",0", "0,.0", "0.,", '0"', '"0"', "0\\"]
