"""Compare-exchange values and cluster transactions, which the consensus store decides.

Start reading at `cluster_transactions.py`.
"""
