"""What a query cube does when it hears of a data cube, and when it hears nothing of it."""

from __future__ import annotations

from app_framework.distribution.discovery.liveness import (
    AnnouncementReceived,
    ContributionVersion,
    Discovered,
    Effect,
    Event,
    FailQueries,
    Fetch,
    FetchFailed,
    Lost,
    Peer,
    Refused,
    Retry,
    step,
)

FIRST = ContributionVersion("run-1", 7, "s")
SECOND = ContributionVersion("run-1", 8, "s")
RESTARTED = ContributionVersion("run-2", 9, "s")


def after(*events: Event) -> tuple[Peer, list[Effect]]:
    """Return what is known after some events and what had to be done, one event after the other."""
    peer = Peer()
    effects: list[Effect] = []
    for event in events:
        peer, done = step(peer, event)
        effects += done
    return peer, effects


def test_one_that_is_heard_is_discovered_and_then_active() -> None:
    """And heard again, it stays so without anything to do."""
    peer, effects = after(
        AnnouncementReceived(FIRST), AnnouncementReceived(FIRST), Discovered(FIRST), AnnouncementReceived(FIRST)
    )
    assert (peer.phase, peer.known, effects) == ("active", FIRST, [Fetch(FIRST, None)])


def test_news_are_fetched_as_a_difference_one_after_the_other() -> None:
    """A change that is announced while a contribution is on its way is fetched after it."""
    peer, effects = after(AnnouncementReceived(FIRST), Discovered(FIRST), AnnouncementReceived(SECOND))
    assert (peer.phase, effects[-1]) == ("active", Fetch(SECOND, FIRST))
    _, effects = after(AnnouncementReceived(FIRST), AnnouncementReceived(SECOND), Discovered(FIRST))
    assert effects == [Fetch(FIRST, None), Fetch(SECOND, FIRST)]


def test_a_word_that_was_overtaken_says_only_that_it_is_there() -> None:
    """Nothing goes back to an earlier version."""
    peer, effects = after(AnnouncementReceived(SECOND), Discovered(SECOND), AnnouncementReceived(FIRST))
    assert (peer.known, peer.announced, effects) == (SECOND, SECOND, [Fetch(SECOND, None)])


def test_one_that_is_silent_is_not_asked_and_returns_with_its_next_word() -> None:
    """What it held is known still."""
    silent = (AnnouncementReceived(FIRST), Discovered(FIRST), Lost())
    peer, effects = after(*silent)
    assert (peer.phase, peer.known, effects[-1]) == ("suspect", FIRST, FailQueries())
    peer, effects = after(*silent, AnnouncementReceived(FIRST))
    assert (peer.phase, effects[-1]) == ("active", FailQueries())


def test_one_that_returns_with_news_is_asked_for_what_is_known_while_they_come() -> None:
    """The version that is known may still be there."""
    peer, effects = after(AnnouncementReceived(FIRST), Discovered(FIRST), Lost(), AnnouncementReceived(SECOND))
    assert (peer.phase, effects[-2:]) == ("active", [FailQueries(), Fetch(SECOND, FIRST)])


def test_another_incarnation_is_discovered_before_it_is_asked() -> None:
    """Nothing that was known of the one before is used."""
    peer, effects = after(AnnouncementReceived(FIRST), Discovered(FIRST), AnnouncementReceived(RESTARTED))
    assert (peer.phase, peer.known, effects[-2:]) == ("discovering", None, [FailQueries(), Fetch(RESTARTED, None)])
    peer, effects = after(AnnouncementReceived(FIRST), AnnouncementReceived(RESTARTED))
    assert (peer.phase, peer.fetching, effects[-1]) == ("discovering", RESTARTED, Fetch(RESTARTED, None))


def test_a_refused_one_is_fetched_again_when_it_became_another_or_others_changed() -> None:
    """Not with every word that it says."""
    refused = (AnnouncementReceived(FIRST), Refused(FIRST, "no"), AnnouncementReceived(FIRST))
    peer, effects = after(*refused)
    assert (peer.phase, peer.refused, effects) == ("refused", "no", [Fetch(FIRST, None)])
    assert after(*refused, AnnouncementReceived(SECOND))[1][-1] == Fetch(SECOND, None)
    assert after(*refused, Retry())[1][-1] == Fetch(FIRST, None)


def test_news_that_are_refused_leave_what_was_known() -> None:
    """Until that version is not retained any more."""
    peer, _ = after(
        AnnouncementReceived(FIRST),
        Discovered(FIRST),
        AnnouncementReceived(SECOND),
        Refused(SECOND, "no"),
        AnnouncementReceived(SECOND),
    )
    assert (peer.phase, peer.known, peer.refused, peer.fetching) == ("active", FIRST, "no", None)


def test_a_failed_fetch_is_tried_again_when_something_is_heard() -> None:
    """The next word shows that it is there."""
    _, effects = after(AnnouncementReceived(FIRST), FetchFailed(), AnnouncementReceived(FIRST))
    assert effects == [Fetch(FIRST, None), Fetch(FIRST, None)]


def test_a_contribution_that_differs_from_its_announcement_is_fetched_once() -> None:
    """It changed after that announcement. The next announcement, not repeated fetches, shows whether it is known."""
    changed = ContributionVersion("run-1", 7, "other")
    peer, effects = after(AnnouncementReceived(FIRST), Discovered(changed))
    assert (peer.phase, peer.known, effects) == ("active", changed, [Fetch(FIRST, None)])
    _, effects = after(AnnouncementReceived(FIRST), Discovered(changed), AnnouncementReceived(FIRST))
    assert effects == [Fetch(FIRST, None), Fetch(FIRST, changed)]


def test_one_that_restarts_with_a_lower_version_is_discovered() -> None:
    restored = ContributionVersion("run-2", 1, "s")
    peer, effects = after(AnnouncementReceived(FIRST), Discovered(FIRST), AnnouncementReceived(restored))
    assert (peer.phase, effects[-2:]) == ("discovering", [FailQueries(), Fetch(restored, None)])
