"""Uses each Python library as its manual shows. See `test_libraries.py` for the input."""

import asyncio
import operator
import os
import sys
from typing import Annotated, Any, TypedDict

from langchain_redis import RedisChatMessageHistory
from langgraph.checkpoint.redis import AsyncRedisSaver, RedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import RedisStore
from langgraph.types import Command, interrupt
from redis_om import EmbeddedJsonModel, Field, HashModel, JsonModel, Migrator
from redisvl.extensions.message_history import MessageHistory, SemanticMessageHistory
from redisvl.extensions.router import Route, SemanticRouter
from redisvl.index import SearchIndex
from redisvl.query import FilterQuery
from redisvl.query.filter import Tag, Text
from redisvl.utils.vectorize import CustomVectorizer


def main() -> None:
    url, users = os.environ["REDIS_OM_URL"], sys.argv[1:]
    for application in (checkpointer, store, everyday_names, chat_history, message_history, semantic_history, router, bulk_changes):
        application(url, users)
    asyncio.run(async_checkpointer(url, users))
    Migrator().run()
    om_hashes(users)
    om_json(users)


def expect(found: object, wanted: object) -> None:
    assert found == wanted, f"found {found!r} instead of {wanted!r}"


def embed(text: str) -> list[float]:
    """Stands in for a language model, with one dimension for each topic."""
    return [0.01 + text.count(topic) for topic in ("tea", "train", "rain")]


class Payment(TypedDict):
    steps: Annotated[list[str], operator.add]


def payment_graph(saver: RedisSaver | AsyncRedisSaver) -> Any:
    graph = StateGraph(Payment)
    graph.add_node("draft", lambda _: {"steps": ["drafted"]})
    graph.add_node("approve", lambda _: {"steps": [interrupt("approve?")]})
    return graph.add_edge(START, "draft").add_edge("draft", "approve").compile(checkpointer=saver)


def thread(name: str) -> dict[str, Any]:
    return {"configurable": {"thread_id": name}}


def checkpointer(url: str, users: list[str]) -> None:
    """A run stops for approval, and the next stage resumes it."""
    *earlier, new = users
    with RedisSaver.from_conn_string(url) as saver:
        saver.setup()
        graph = payment_graph(saver)
        for name in (new, "deleted"):
            graph.invoke({"steps": [name]}, thread(name))
        saver.delete_thread("deleted")
        expect(list(saver.list(thread("deleted"))), [])
        expect(graph.get_state(thread(new)).next, ("approve",))
        if earlier:
            graph.invoke(Command(resume="approved"), thread(earlier[-1]))
        for user in earlier:
            expect(graph.get_state(thread(user)).values, {"steps": [user, "drafted", "approved"]})
            expect([state.metadata["step"] for state in graph.get_state_history(thread(user))], [2, 1, 0, -1])
            expect([it.metadata["step"] for it in saver.list(thread(user), filter={"source": "input"})], [-1])


async def async_checkpointer(url: str, users: list[str]) -> None:
    async with AsyncRedisSaver.from_conn_string(url) as saver:
        graph = payment_graph(saver)
        await graph.ainvoke({"steps": [users[-1]]}, thread(f"async:{users[-1]}"))
        for user in users:
            history = [state.values["steps"] async for state in graph.aget_state_history(thread(f"async:{user}"))]
            expect(history, [[user, "drafted"], [user], []])


def store(url: str, users: list[str]) -> None:
    index = {"dims": 3, "embed": lambda texts: [embed(text) for text in texts], "fields": ["text"]}
    with RedisStore.from_conn_string(url, index=index) as memories:
        memories.setup()
        for key, text in (("drink", "coffee"), ("drink", "green tea"), ("travel", "by train"), ("deleted", "tea")):
            memories.put(("memories", users[-1]), key, {"text": text})
        memories.delete(("memories", users[-1]), "deleted")
        spaces = [("memories", user) for user in users]
        expect(memories.list_namespaces(prefix=("memories",)), spaces)
        for space in spaces:
            expect(memories.get(space, "drink").value, {"text": "green tea"})
            expect(sorted(item.key for item in memories.search(space)), ["drink", "travel"])
            expect([item.key for item in memories.search(space, query="which train?")], ["travel", "drink"])


def everyday_names(url: str, users: list[str]) -> None:
    names = ("ann", "will", "IT", "Will Smith", "Jo Smith", "O'Neil", "José", "?")
    spaces = [(*parent, name) for parent in ((), ("users",)) for name in names]
    with RedisStore.from_conn_string(url) as profiles:
        for space in spaces * 2:
            profiles.put(space, users[-1], {"owner": list(space)})
        profiles.delete(("an",), users[-1])
        for user in users:
            expect([tuple(profiles.get(space, user).value["owner"]) for space in spaces], spaces)
            expect(profiles.get(("an",), user), None)
        expect(sorted(item.key for item in profiles.search(("IT",))), users)


def chat_history(url: str, users: list[str]) -> None:
    # It reads FT.INFO only in the shape of RESP2, and redis-py 8 defaults to RESP3.
    url += "?protocol=2"
    for name in (users[-1], "deleted"):
        history = RedisChatMessageHistory(name, redis_url=url, ttl=3600)
        history.add_user_message(f"I am {name}")
        history.add_ai_message("Your payments have arrived")
    history.clear()
    expect(history.messages, [])
    for user in users:
        history = RedisChatMessageHistory(user, redis_url=url)
        expect([message.content for message in history.messages], [f"I am {user}", "Your payments have arrived"])
        expect([found["content"] for found in history.search_messages("payment")], ["Your payments have arrived"])
        expect(len(history), 2)


def message_history(url: str, users: list[str]) -> None:
    history = MessageHistory("support", session_tag=users[-1], redis_url=url)
    for role, content in (("user", users[-1]), ("assistant", "hello"), ("user", "deleted")):
        history.add_message({"role": role, "content": content})
    history.drop()
    for user in users:
        expect(history.get_recent(session_tag=user, as_text=True), [user, "hello"])
        expect(history.get_recent(session_tag=user, as_text=True, role="user"), [user])


def semantic_history(url: str, users: list[str]) -> None:
    history = SemanticMessageHistory("topics", vectorizer=CustomVectorizer(embed), redis_url=url)
    history.store(f"tea for {users[-1]}", "it will rain", session_tag=users[-1])
    for user in users:
        expect(history.get_relevant("more tea", session_tag=user, as_text=True), [f"tea for {user}"])


def router(url: str, users: list[str]) -> None:
    routes = [Route(name="IT", references=["a tea", "the tea"]), Route(name="travel & trips", references=["by train"])]
    topics = SemanticRouter(name="router", routes=routes, vectorizer=CustomVectorizer(embed), redis_url=url)
    expect([topics(text).name for text in (f"tea for {users[-1]}", "rain")], ["IT", "travel & trips"])
    expect([match.name for match in topics.route_many("tea on the train", max_k=2)], ["travel & trips", "IT"])


def bulk_changes(url: str, users: list[str]) -> None:
    fields = [{"name": "org", "type": "tag"}, {"name": "dept", "type": "text"}]
    staff = SearchIndex.from_dict({"index": {"name": "staff", "prefix": "staff"}, "fields": fields}, redis_url=url)
    staff.create()
    staff.load([{"org": users[-1], "dept": dept, "floor": 1} for dept in ("IT", "Sales", "R&D", "-", "A team", "B team")])
    own = Tag("org") == users[-1]
    for dept in ("-", "A team"):
        staff.drop_by_filter(own & (Text("dept") == dept))
    staff.update_by_filter(own & (Text("dept") != "IT"), {"floor": 2}, batch_size=2)
    for user in users:
        found = staff.query(FilterQuery(Tag("org") == user, return_fields=["dept", "floor"]))
        expect({it["dept"]: it["floor"] for it in found}, {"IT": "1", "Sales": "2", "R&D": "2", "B team": "2"})


class Session(HashModel, index=True):
    user: str = Field(index=True)
    seen: int = Field(index=True, sortable=True)
    agent: str = Field(index=True, full_text_search=True)


def om_hashes(users: list[str]) -> None:
    for seen, agent in enumerate(("Firefox on Linux", "Safari on a phone", "deleted")):
        Session(user=users[-1], seen=seen, agent=agent).save()
    expect(Session.find(Session.agent == "deleted").delete(), 1)
    for user in users:
        expect([it.seen for it in Session.find(Session.user == user).sort_by("-seen").all()], [1, 0])
        expect([it.seen for it in Session.find(Session.user == user, Session.agent % "phones").all()], [1])
        expect(Session.find(Session.seen > 0, Session.user != user).count(), len(users) - 1)


class Address(EmbeddedJsonModel, index=True):
    city: str = Field(index=True)


class Account(JsonModel, index=True):
    owner: str = Field(index=True)
    balance: float = Field(index=True, sortable=True)
    labels: list[str] = Field(index=True)
    address: Address


def om_json(users: list[str]) -> None:
    account = Account(owner=users[-1], balance=-1, labels=["open", "joint"], address=Address(city="São Paulo")).save()
    account.update(balance=len(users) + 0.5)
    for condition in (Account.address.city == "São Paulo", Account.labels << ["joint"], Account.owner.startswith("user-")):
        expect([it.owner for it in Account.find(condition).sort_by("balance").all()], users)
    expect(Account.find(Account.balance < 0).all(), [])


if __name__ == "__main__":
    main()
