"""Starts three nodes, and uses their HTTP API as programs in other languages do. The argument is the directory of the binaries."""

import importlib
import itertools
import json
import os
import random
import socket
import subprocess
import sys
import tempfile
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import httpx

TOKEN = "the-token-of-this-test"
SEED = int(os.environ.get("NETABASE_SEED", random.randrange(2**32)))
KILLS = 3
WRITES_BETWEEN_KILLS = 40


def free_port():
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return listener.getsockname()[1]


def wait_for(what, condition):
    deadline = time.monotonic() + 120
    while not (result := condition()):
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.05)
    return result


class Cluster:
    def __init__(self, binaries, directory):
        self.binaries, self.directory, self.processes = binaries, directory, {}
        self.addresses = [f"/ip4/127.0.0.1/tcp/{free_port()}" for _ in range(3)]
        self.hosts = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        self.urls = [f"http://{host}/api" for host in self.hosts]
        names = [f"{node}={address}" for node, address in enumerate(self.addresses)]
        self.founders = subprocess.check_output([binaries / "netabase", "keys", directory, *names], text=True).strip()

    def start(self, node):
        files = [self.directory / f"{node}.key", self.directory / str(node)]
        arguments = [*files, self.addresses[node], self.founders, self.hosts[node], TOKEN]
        self.processes[node] = subprocess.Popen([self.binaries / "netabase-http-node", *arguments])

    def kill(self, node):
        self.processes[node].kill()
        self.processes.pop(node).wait()

    def leader(self):
        """Waits until all nodes answer, and one of them leads."""

        def answers():
            try:
                leading = [httpx.get(f"http://{host}/leader").json() for host in self.hosts]
            except httpx.TransportError:
                return None
            return sum(leading) == 1 and leading

        return wait_for("a leader", answers).index(True)

    def from_leader(self, leader):
        """The addresses to try in turn."""
        return itertools.islice(itertools.cycle(self.urls), leader, None)


class Curl:
    name = "curl"

    @staticmethod
    def command(url, *arguments):
        return ["curl", "--silent", "--no-buffer", "--oauth2-bearer", TOKEN, url, *arguments]

    def create(self, url, title, key):
        issue = json.dumps({"project": 1, "labels": [self.name], "title": title, "priority": 0})
        arguments = ["--fail", "--max-time", "30", "--header", f"Idempotency-Key: {key}", "--data", issue]
        answer = subprocess.run(self.command(f"{url}/records/issue", *arguments), capture_output=True, check=False)
        return None if answer.returncode else json.loads(answer.stdout)["key"]

    def page(self, url, token):
        query = f"index=labels&equals={self.name}&limit=30" + (f"&page={token}" if token else "")
        page = json.loads(subprocess.check_output(self.command(f"{url}/records/issue?{query}", "--fail")))
        return [(entry["key"], entry["record"]["title"]) for entry in page["records"]], page["next"]

    def watch(self, url, last_id):
        arguments = ["--header", f"Last-Event-ID: {last_id}"] if last_id else []
        command = self.command(f"{url}/watch/issue?index=labels&equals={self.name}", "--fail", *arguments)
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as curl:
            try:
                yield from (line.removesuffix("\n") for line in curl.stdout if line.endswith("\n"))
            finally:
                curl.kill()


class Generated:
    name = "python"

    def __init__(self, document, directory):
        options = ["--path", document, "--meta", "none", "--output-path", directory / "generated", "--fail-on-warning"]
        subprocess.run(["openapi-python-client", "generate", *options], check=True, cwd=directory)
        sys.path.append(str(directory))
        self.models = importlib.import_module("generated.models")
        self.clients = {}

    @staticmethod
    def route(name):
        return importlib.import_module(f"generated.api.issue.{name}")

    def client(self, url):
        if url not in self.clients:
            self.clients[url] = importlib.import_module("generated").AuthenticatedClient(url, TOKEN)
        return self.clients[url]

    def create(self, url, title, key):
        issue = self.models.NewIssue(project=1, labels=[self.name], title=title, priority=0)
        try:
            answer = self.route("create_issue").sync(client=self.client(url), body=issue, idempotency_key=key)
        except httpx.TransportError:
            return None
        if isinstance(answer, self.models.Problem):
            assert answer.code == "unavailable", answer
            return None
        return answer.key

    def page(self, url, token):
        query = {"index": self.models.ListIssueIndex.LABELS, "equals": self.name, "limit": 30}
        page = self.route("list_issue").sync(client=self.client(url), **query, **({"page": token} if token else {}))
        return [(entry.key, entry.record.title) for entry in page.records], page.next_

    def watch(self, url, last_id):
        # The generated function would wait for the end of the stream, so only its request is used.
        query = {"index": self.models.WatchIssueIndex.LABELS, "equals": self.name}
        request = self.route("watch_issue")._get_kwargs(**query, **({"last_event_id": last_id} if last_id else {}))
        try:
            with self.client(url).get_httpx_client().stream(**request) as answer:
                yield from answer.iter_lines() if answer.is_success else []
        except httpx.TransportError:
            return


class User:
    """Writes and watches with one kind of client, and moves to the next node whenever one fails."""

    def __init__(self, client):
        self.client, self.written, self.watched = client, [], []
        self.is_watching, self.repetitions, self.connections = Event(), 0, 0

    def write(self, urls, stop, abort):
        url = next(urls)
        for number in itertools.count():
            title, key = "last" if stop.is_set() else f"issue {number}", str(uuid.uuid4())
            while (created := self.client.create(url, title, key)) is None and not abort.wait(0.05):
                url, self.repetitions = next(urls), self.repetitions + 1
            self.written.append((created, title))
            if title == "last":
                return

    def watch(self, urls, abort):
        last_id = None
        while not abort.wait(0.05):
            self.connections, event = self.connections + 1, {}
            for line in self.client.watch(next(urls), last_id):
                if line:
                    name, _, value = line.partition(": ")
                    event[name] = value
                    continue
                last_id, kind, data, event = event.get("id", last_id), event.get("event"), event.get("data"), {}
                assert kind != "problem", data
                self.is_watching.set()
                if kind == "change":
                    issue = json.loads(data)["record"]
                    self.watched.append((issue["id"], issue["title"]))
                    if issue["title"] == "last":
                        return

    def check(self, url):
        stored, token = self.client.page(url, None)
        while token:
            entries, token = self.client.page(url, token)
            stored += entries
        assert stored == self.written, (stored, self.written)
        assert self.watched == self.written, (self.watched, self.written)
        assert self.repetitions > 0 and self.connections > 1, "no kill has hit this client"
        print(f"{self.client.name}: {len(stored)} writes, {self.repetitions} repetitions, {self.connections} watches")


def use_while_leaders_die(cluster, users):
    stop, abort, leader = Event(), Event(), cluster.leader()
    with ThreadPoolExecutor(2 * len(users)) as threads:
        try:
            tasks = [threads.submit(user.watch, cluster.from_leader(leader), abort) for user in users]
            wait_for("the watches", lambda: all(user.is_watching.is_set() for user in users))
            tasks += [threads.submit(user.write, cluster.from_leader(leader), stop, abort) for user in users]
            for _ in range(KILLS):
                goal = max(len(user.written) for user in users) + WRITES_BETWEEN_KILLS
                wait_for("writes", lambda goal=goal: all(len(user.written) >= goal for user in users))
                leader = cluster.leader()
                cluster.kill(leader)
                cluster.start(leader)
            stop.set()
            for task in tasks:
                task.result(timeout=120)
        except BaseException:
            # Ends the open watches.
            for node in list(cluster.processes):
                cluster.kill(node)
            raise
        finally:
            stop.set()
            abort.set()
    for user in users:
        user.check(cluster.urls[cluster.leader()])


def fuzz(url, document, directory):
    # A schema cannot say that the value of `equals` depends on `index`, or that a token must come from a page.
    checks = ["--checks", "all", "--exclude-checks", "positive_data_acceptance"]
    # A watch never ends.
    options = ["--exclude-path-regex", "^/watch/", "--seed", str(SEED), "--max-examples", "50"]
    header = ["--header", f"Authorization: Bearer {TOKEN}"]
    subprocess.run(["schemathesis", "run", document, "--url", url, *header, *checks, *options], check=True, cwd=directory)


def main():
    print(f"NETABASE_SEED={SEED}", flush=True)
    with tempfile.TemporaryDirectory() as scratch:
        directory = Path(scratch)
        cluster = Cluster(Path(sys.argv[1]), directory)
        try:
            for node in range(3):
                cluster.start(node)
            url, document = cluster.urls[cluster.leader()], directory / "openapi.json"
            document.write_bytes(subprocess.check_output(Curl.command(f"{url}/openapi.json", "--fail")))
            subprocess.check_output(Curl.command(f"{url}/records/project", "--fail", "--data", "{}"))
            use_while_leaders_die(cluster, [User(Curl()), User(Generated(document, directory))])
            fuzz(cluster.urls[cluster.leader()], document, directory)
        finally:
            for node in list(cluster.processes):
                cluster.kill(node)


if __name__ == "__main__":
    main()
