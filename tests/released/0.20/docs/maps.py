from itertools import repeat

from tqdm import tqdm

from bunqueue_py import JobFailedError, Tasks

tasks = Tasks("jobs.db")


@tasks.task(attempts=5)
def ask(row: dict, model: str) -> str:
    return f"{model} has read {row['review']}"  # stands for a slow call


rows = [{"review": f"review {n}"} for n in range(1000)]

with tasks.workers(concurrency=50), open("answers.txt", "w", encoding="utf-8") as output:
    answers = ask.map(rows, repeat("large"), checkpoint="reviews.db", return_exceptions=True)
    for position, answer in enumerate(tqdm(answers, total=len(rows))):
        if isinstance(answer, JobFailedError):
            print(f"row {position} failed: {rows[position]}: {answer}")
            answer = "failed"
        print(answer, file=output)
