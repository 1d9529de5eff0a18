"""Starters are found by entry point; a broken one is loud."""

from __future__ import annotations

import os

import pytest

from app_framework.boot import StarterError, auto_configuration
from app_framework.boot.analyzers import starter_failure
from app_framework.boot.graph.ordering import AutoConfigurationCycleError, order_auto_configurations
from app_framework.boot.starters import auto_configuration_of
from app_framework.testing import ContextRunner, GoldenFiles
from tests.boot.installed_starters import ACME, Site, site as site


def test_a_starter_is_found_by_its_entry_point(site: Site) -> None:
    """Installing it is all there is to do."""
    site.module("acme_starter", ACME)
    site.install("acme-app-framework-starter", "acme = acme_starter:AcmeAutoConfiguration")
    found = site.discover()
    assert [starter.distribution for starter in found.starters] == ["acme-app-framework-starter"]
    assert [auto.id for auto in found.auto_configurations] == ["acme"]


def test_a_class_that_two_distributions_announce_counts_once(site: Site) -> None:
    """A starter for everything may announce what smaller starters announce too."""
    site.module("acme_starter", ACME)
    for name in ("acme-app-framework-starter", "acme-app-framework-starter-all"):
        site.install(name, "acme = acme_starter:AcmeAutoConfiguration")
    (auto,) = site.discover().auto_configurations
    assert auto.distributions == ("acme-app-framework-starter", "acme-app-framework-starter-all")


def test_every_broken_starter_is_named_with_the_fix(site: Site, golden: GoldenFiles) -> None:
    """A module that fails to import, one for another framework version, two with one id, one that is no starter."""
    site.module("acme_starter", ACME)
    site.module("broken_starter", "import no_such_library")
    site.module("zeta_starter", "class ZetaAutoConfiguration: ...")
    site.install("acme-app-framework-starter", "acme = acme_starter:AcmeAutoConfiguration")
    site.install("broken-app-framework-starter", "broken = broken_starter:BrokenAutoConfiguration", version="2.1")
    site.install("other-app-framework-starter", "acme = other_starter:AcmeAutoConfiguration")
    site.install("zeta-app-framework-starter", "zeta = zeta_starter:ZetaAutoConfiguration")
    site.install("tomorrow-starter", "acme = acme_starter:AcmeAutoConfiguration", requires="app-framework[web]>=7,<8")
    with pytest.raises(StarterError) as raised:
        site.discover()
    analysis = starter_failure(raised.value)
    golden("starters.txt", analysis.to_text())


@pytest.mark.parametrize("marker", ['python_version < "3.9"', 'extra == "next"'])
def test_a_range_of_versions_that_does_not_apply_is_ignored(site, marker) -> None:
    site.module("acme_starter", ACME)
    site.install("acme-starter", "acme = acme_starter:AcmeAutoConfiguration", requires=f"app-framework>=7; {marker}")
    assert [auto.distributions for auto in site.discover().auto_configurations] == [("acme-starter",)]


def test_a_starter_for_an_earlier_minor_version_is_refused(site) -> None:
    site.module("acme_starter", ACME)
    site.install("acme-starter", "acme = acme_starter:AcmeAutoConfiguration", requires="App_Framework (>=0.1,<0.2)")
    with pytest.raises(StarterError, match=r"built for app-framework >=0\.1,<0\.2"):
        site.discover()


@pytest.mark.parametrize(
    "requirement", ["app-framework>=0.12.*", "App_Framework[web] ^0.12", 'app-framework>=0.12; os_name ~= "posix"']
)
def test_a_starter_with_an_invalid_range_of_versions_is_named(site, requirement) -> None:
    site.module("acme_starter", ACME)
    site.install("acme-starter", "acme = acme_starter:AcmeAutoConfiguration", requires=requirement)
    with pytest.raises(StarterError) as raised:
        site.discover()
    analysis = starter_failure(raised.value)
    assert analysis.description == f"starter acme-starter 1.0: its requirement {requirement!r} is not valid"
    assert "pip uninstall acme-starter" in analysis.action


def test_an_invalid_range_of_another_distribution_does_not_stop_the_start(site) -> None:
    site.module("acme_starter", ACME)
    site.install("acme-starter", "acme = acme_starter:AcmeAutoConfiguration", requires="app-framework-extras>=1.*")
    assert [starter.distribution for starter in site.discover().starters] == ["acme-starter"]


@auto_configuration(after=["beta", "not-installed"])
class AlphaAutoConfiguration:
    """Wants to come after beta."""


@auto_configuration()
class BetaAutoConfiguration:
    """Has no wish."""


@auto_configuration(before=["alpha"], order=10)
class GammaAutoConfiguration:
    """Wants to come before alpha, late otherwise."""


@auto_configuration(order=-1)
class OmegaAutoConfiguration:
    """Comes early by its number."""


@auto_configuration(includes=[f"{__name__}:BetaAutoConfiguration"])
class SigmaAutoConfiguration:
    """Switches beta on."""


def ids(*classes: type) -> list[str]:
    """Return the ids in the order of decision."""
    return [auto.id for auto in order_auto_configurations(auto_configuration_of(each) for each in classes)]


def test_auto_configurations_come_by_id_then_order_then_before_and_after() -> None:
    """Ids that are not installed do not count."""
    assert ids(BetaAutoConfiguration, OmegaAutoConfiguration) == ["omega", "beta"]
    assert ids(AlphaAutoConfiguration, BetaAutoConfiguration, GammaAutoConfiguration) == ["beta", "gamma", "alpha"]


@pytest.mark.promise
def test_auto_configurations_that_after_names_are_sorted_by_order() -> None:
    @auto_configuration(after=["beta", "gamma", "omega"], order=-5)
    class DeltaAutoConfiguration:
        """Would be the first by its number."""

    classes = BetaAutoConfiguration, DeltaAutoConfiguration, GammaAutoConfiguration, OmegaAutoConfiguration
    assert ids(*classes) == ["omega", "beta", "gamma", "delta"]


def test_wishes_that_contradict_each_other_are_drawn() -> None:
    """The cycle is shown with its ids."""

    @auto_configuration(before=["beta"])
    class DeltaAutoConfiguration:
        """Wants to come before beta."""

    @auto_configuration(before=["delta"])
    class BetaAutoConfiguration:
        """Wants to come before delta."""

    with pytest.raises(AutoConfigurationCycleError, match="beta -> delta -> beta"):
        ids(DeltaAutoConfiguration, BetaAutoConfiguration)


def test_an_auto_configuration_can_be_excluded_by_its_id() -> None:
    """`app.autoconfigure.exclude` leaves it out, and the report says so."""
    runner = ContextRunner(auto=[BetaAutoConfiguration]).yaml("app: {autoconfigure: {exclude: [beta]}}")
    assert runner.prepare().conditions.exclusions == ("beta",)


def test_an_auto_configuration_switches_on_those_that_it_includes() -> None:
    """A starter of an earlier release names one class, and gets what has become a class of its own since."""
    found = ContextRunner(auto=[SigmaAutoConfiguration]).prepare().installed.auto_configurations
    assert [each.id for each in found][-2:] == ["sigma", "beta"]


def test_an_exclusion_of_something_that_is_not_there_is_refused() -> None:
    """With the place and the right spelling."""
    failure = ContextRunner(auto=[BetaAutoConfiguration]).yaml("app: {autoconfigure: {exclude: [betta]}}").fails()
    assert "<inline>:1:" in failure.description
    assert "Did you mean: beta" in failure.description


def test_a_starter_is_read_again_when_its_files_change(site: Site) -> None:
    site.module("acme_starter", ACME)
    site.install("acme", "acme = acme_starter:AcmeAutoConfiguration")
    folder = site.root / "acme-1.0.dist-info"
    for file in folder.iterdir():
        os.utime(file, (0, 0))
    assert site.discover().starters[0] is site.discover().starters[0]
    folder.joinpath("entry_points.txt").write_text("[console_scripts]\n")
    os.utime(folder / "entry_points.txt", (1, 1))
    assert site.discover().starters == ()
