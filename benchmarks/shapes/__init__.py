"""The query shapes of ClickBench and of h2oai's group-by benchmark, on generated rows."""
