"""Random histories. A call is source text, so that a failing history can be read and pasted.

In the templates, `<a|b>` is a choice. JOB is any job, DONE a completed one, DEAD a dead letter and
INPUT a completed job that another job depends on. `a` and `b` are the queues.
"""

import random
import re

LENGTH = 40
OPTIONS = [
    "priority=<1|2>",
    "lifo=True",
    "delay=<30|500>",
    "run_at=harness.now + timedelta(seconds=90)",
    "ttl=<50|900>",
    "attempts=<1|4>",
    "custom_id='<x|y>'",
    "group='<g|h|i>'",
    "group='<g|h>', group_limit=2",
    "sequence='<s|s|t>'",
    "sequence='s', sequence_on_fail='continue'",
    "tags=['t']",
    "remove_on_complete=<True|KeepJobs(age=60)|KeepJobs(count=2)>",
    "remove_on_fail=KeepJobs(<age=60|count=2>)",
    "deduplication=Deduplication('k', ttl=<40|900>, mode='<skip|extend|replace>',"
    " hold='<live|ttl>')",
    "repeat=Repeat(<every=70|cron='*/2 * * * *'>, limit=3)",
    "depends_on=[JOB], on_dependency_failure='<fail|wait|ignore>'",
]
MACROS = {
    "NODE": "TASK.node(ARGS)",
    "TASK": "<plain|plain|other|hooked|once|stepped>.using(OPTIONS)",
    "ARGS": "<0|1|2>, <False|False|True>, <0|0|5000>",
    "POLICY": "'<fail_parent|continue_parent|ignore_dependency|remove_dependency|wait>'",
    "LIMITS": "<a.limits|a.limits|a.groups['g']>",
    "BOOL": "<True|False>",
}
# The numbers are weights.
BASIC_CALLS = {"TASK.delay(ARGS).id": 12, "twin.run(<0|0|10|45|200>)": 12}
OPTIONAL_CALLS = {
    "TASK.delay(ARGS, TASK.result_of(ARGS)).id": 3,
    "TASK.delay(ARGS, result_of(<JOB|DONE>)).id": 3,
    "<unique|debounced>.delay(ARGS).id": 2,
    "len(a.add_bulk([plain.using(OPTIONS).spec(ARGS), plain.using(OPTIONS).spec(ARGS)] * 2))": 2,
    "flows.add(FlowNode('a', 'plain', {}, attempts=1, children=[NODE,"
    " FlowNode('b', 'other', {'fails': True}, attempts=1, on_failure=POLICY)])).job.id": 2,
    "flows.fan_in([other.node() for _ in range(<2|2|2|2|2|34>)], NODE) and None": 1,
    "harness.advance(seconds=<10|100|4000>)": 3,
    "twin.outage(<100|4000>)": 4,
    "twin.set_broken(BOOL)": 2,
    "twin.start_job()": 5,
    "twin.end_job(manager.<ack|release>)": 2,
    "JOB.signal('go', <1|2>)": 3,
    "twin.retry(<DONE|DEAD|DEAD>, fresh=<False|False|True>)": 4,
    "<JOB|DONE|INPUT>.remove()": 3,
    "JOB.<cancel()|discard()|promote()|change_delay(50)|change_priority(<0|3>)|log('x')>": 4,
    "JOB.<update_data({'key': 9})|remove_dependency(JOB)|remove_unprocessed_children()>": 2,
    "JOB.add_child(NODE).id": 1,
    "<DEAD.flow().retry()|JOB.flow().cancel()>": 2,
    "a.dlq.<retry_all(skip_cancelled=True)|purge(older_than=60)>": 1,
    "a.dlq.configure(auto_retry=<True|True|False>, retry_interval=50, max_age=<300|None>,"
    " max_entries=<2|99>)": 3,
    "<a|b>.<clean(30, state='completed')|drain()|promote_all()|obliterate()>": 2,
    "a.deduplication.release('k')": 1,
    "<a|a.groups['g']>.<pause|resume|resume>()": 2,
    "twin.set_rate_limit(LIMITS, <2|6|20>, per=<200|5000>)": 4,
    "twin.set_rate_limit(a.limits, 6, per=5000, ttl=900)": 1,
    "LIMITS.<clear_rate_limit()|cool_down(40)|set_concurrency(1)>": 2,
    "a.schedulers.upsert('s', <every=170|cron='*/3 * * * *'>, limit=<2|6>, immediately=BOOL,"
    " catch_up=BOOL, prevent_overlap=BOOL, job=TASK.spec(ARGS)).runs": 2,
    "a.schedulers.<pause('s')|resume('s')|remove('s')|run_now('s').id>": 2,
}


def history(seed, profile):
    """Returns the calls of a seed. It uses only some calls and options, so that they meet often."""
    rng = random.Random(seed)
    options = rng.sample(profile.select(OPTIONS), 4)
    weights = BASIC_CALLS | dict(rng.sample(list(OPTIONAL_CALLS.items()), len(OPTIONAL_CALLS) // 2))
    calls = []
    for template in rng.choices(list(weights), weights.values(), k=LENGTH):
        calls.append(expand(template, options, rng))
        if rng.random() < 0.25:
            calls.append(rng.choice(["twin.reopen()", "twin.crash()"]))
    return profile.select([*calls, "twin.reopen()"])


def is_restart(call):
    return call.startswith(("twin.reopen", "twin.crash", "twin.outage"))


def expand(text, options, rng):
    def some_options(_):
        by_name = {option.split("=")[0]: option for option in rng.sample(options, rng.randrange(3))}
        return ", ".join(by_name.values())

    def some_job(match):
        return f"twin.pick('{match[0]}', {rng.randrange(99)})"

    for name, meaning in MACROS.items():
        text = text.replace(name, meaning)
    text = re.sub("OPTIONS", some_options, text).replace(".using()", "")
    while "<" in text:
        text = re.sub("<([^<>]*)>", lambda match: rng.choice(match[1].split("|")), text)
    return re.sub("JOB|DONE|DEAD|INPUT", some_job, text)
