"""Troubles of clocks, certificates, settings, services and clients."""

import shutil
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from tests.harness import Host, call
from tests.store.agents import data_of, entrance
from tests.store.trials import faketime
from tests.store.workload import Connection, ErrorReply

from .cluster import Cluster, send
from .hosts import stopped
from .operating import Operator


def clock_ahead(c: Cluster, operator: Operator) -> None:
    shift_clock(c, operator, c.n4, "+1d")


def clock_behind(c: Cluster, operator: Operator) -> None:
    shift_clock(c, operator, c.n5, "-1d")


def shift_clock(c: Cluster, operator: Operator, host: Host, offset: str) -> None:
    file = Path(f"clock-{host}").resolve()
    file.write_text("+0")
    faked = ["env", f"LD_PRELOAD={faketime()}", f"FAKETIME_TIMESTAMP_FILE={file}"]
    faked += ["FAKETIME_CACHE_DURATION=1", "DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1"]
    c.stop(host)
    c.start(host, faked)
    operator.waits_for_the_end()
    operator.begins()
    file.write_text(offset)
    operator.is_told("store_clock", "Alarm", [host], "clock").says("set that clock")
    file.write_text("+0")


def certificate_near_its_end(c: Cluster, operator: Operator) -> None:
    age_certificates(c, operator, [c.n6], lifetime=80, age=60)
    told = operator.is_told("certificate_expires", "CertificateExpiring", [c.n6])
    told.says("`tidings authority issue n6`")
    c.issue(c.n6)


def certificate_expired(c: Cluster, operator: Operator) -> None:
    age_certificates(c, operator, [c.n6], lifetime=10, age=10)
    operator.is_told("certificate_expired", "Problem", [c.n6]).says("`tidings authority issue n6`")
    c.issue(c.n6)


def all_certificates_expired(c: Cluster, operator: Operator) -> None:
    age_certificates(c, operator, c.hosts, lifetime=15, age=15)
    operator.is_told("certificate_expired", "Problem", c.hosts).says("`tidings authority issue")
    for host in c.hosts:
        c.issue(host)


def age_certificates(
    c: Cluster, operator: Operator, hosts: list[Host], lifetime: int, age: int
) -> None:
    end = time.monotonic() + age
    for host in hosts:
        c.issue(host, f"{lifetime}s")
        host.run("tidings reload")
    time.sleep(max(0, end - time.monotonic()))
    operator.begins()


def wrong_seed(c: Cluster, operator: Operator) -> None:
    set_up_anew(c, operator, join=[f"{c.n1.address}:7000"])
    operator.is_told("not_ready", "AgentsNotSynced", [c.n6]).says("correct `join` and reload")
    c.write_settings(c.n6)
    c.n6.run("tidings reload")


def wrong_keyring(c: Cluster, operator: Operator) -> None:
    call(["tidings", "keyring", "add", "other-keyring"], capture_output=True)
    set_up_anew(c, operator, keyring="../other-keyring")
    operator.is_told("not_ready", "AgentsNotSynced", [c.n6], "key").says("key")
    with stopped(c, c.n6):
        Path("other-keyring").unlink()


def set_up_anew(c: Cluster, operator: Operator, **mistakes: object) -> None:
    """Starts n6 without data and with these settings, which its next start corrects."""
    with stopped(c, c.n6):
        shutil.rmtree(data_of(c.n6))
        c.changed[c.n6] = mistakes
        operator.begins()
    c.changed.clear()


def check_fails(c: Cluster, operator: Operator) -> None:
    with service(c, failing=[c.n4]):
        operator.is_told("service_degraded", "ChecksFailing", c.hosts, "web").run("why")


def service_down(c: Cluster, operator: Operator) -> None:
    with service(c, failing=[c.n4, c.n6]):
        operator.is_told("service_unavailable", "ServiceUnavailable", c.hosts, "web").run("why")


@contextmanager
def service(c: Cluster, failing: list[Host]) -> Iterator[None]:
    for host in [c.n4, c.n6]:
        check = {"TTL": "24h", "Status": "passing"}
        send(host, "PUT", "/v1/agent/service/register", {"Name": "web", "Check": check})
    for host in failing:
        send(host, "PUT", "/v1/agent/check/fail/service:web")
    yield
    for host in failing:
        send(host, "PUT", "/v1/agent/check/pass/service:web")


def command_refused(c: Cluster, operator: Operator) -> None:
    """The client hides the error, as frameworks do."""
    with closing(Connection(entrance(c.n6))) as client, suppress(ErrorReply):
        client.call("LPUSH", "jobs", "1")
    advice = operator.is_told("redis_refused", "Problem", [c.n6], "LPUSH")
    advice.says("do without that command")


TROUBLES = [
    clock_ahead,
    clock_behind,
    certificate_near_its_end,
    certificate_expired,
    all_certificates_expired,
    wrong_seed,
    wrong_keyring,
    check_fails,
    service_down,
    command_refused,
]
