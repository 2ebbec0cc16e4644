"""Follows docs/guides/sites.md on fresh hosts, and checks what each site grants the other."""

from tests.harness import add_switches, require, wait

from .production import Operator, install

ADDRESSES = {f"e{it}": f"10.0.0.{it}" for it in "123"}
ADDRESSES |= {f"w{it}": f"10.0.0.1{it}" for it in "1234"}


def check_expired_gateway(me: Operator) -> None:
    me.type("cd pool/authority && tidings authority issue e3.east --ttl 1s && sleep 2")
    me.type("scp pool/authority/e3.east.cert root@e3:/etc/tidings/wan.cert")
    me.type("ssh root@e3 systemctl restart tidings")
    wait("e1 names the problem", lambda: "(gateway_off" in me.type("tidings status"), 0.5)

    me.type("tidings setup renew east e3 && scp east/hosts/e3/* root@e3:/etc/tidings/")
    me.type("ssh root@e3 systemctl restart tidings")
    wait("it ends", lambda: "gateway_off" not in me.type("tidings status"), 0.5)


def main() -> None:
    add_switches()
    install(ADDRESSES)
    me = Operator("guides/sites#two-sites-for-production")
    print(me.follow("setup finish west"))
    wait("the sites meet", lambda: "reaches west" in me.type("tidings setup finish east"), 0.5)
    me.follow("kv get")
    require(not me.steps, f"these steps have not run: {me.steps}")

    me.type("tidings kv put locks/a 1 --cas 0 --dc west && tidings event send deploy --dc west")
    me.type("tidings service register web --port 8080")
    in_west = ". west/env; tidings"
    require(me.run(f"{in_west} kv get locks/a") == "1", "the strong key is in west")
    wait("west finds web", lambda: ":8080" in me.attempt(f"{in_west} services web --dc east")[1])
    me.fails(f"{in_west} kv list --dc east", "its wan_access is discovery")
    me.fails(". east/env; TIDINGS_TOKEN= tidings kv get locks/a --dc west", "Permission denied")

    check_expired_gateway(me)

    me.type("tidings setup remove west w4 && tidings setup renew east")
    me.type("scp east/hosts/e1/wan-authorities.txt root@e1:/etc/tidings/")
    me.type("ssh root@e1 systemctl reload tidings")
    wait("w4 is out", lambda: "west does not answer" in me.type("tidings sites"), 0.5)
    print("docs/guides/sites.md works as written")


main()
