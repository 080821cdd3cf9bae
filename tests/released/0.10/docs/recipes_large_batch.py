from tqdm import tqdm

from bunqueue_py import JobFailedError, Tasks

tasks = Tasks("jobs.db")


@tasks.task(attempts=5)
def ask(review: str) -> int:
    return len(review)  # stands for a slow call


rows = [f"review {n}" for n in range(1000)]

with tasks.workers(concurrency=50), open("answers.txt", "w") as output:
    answers = ask.map(rows, checkpoint="reviews.db", return_exceptions=True)
    for answer in tqdm(answers, total=len(rows)):
        print("failed" if isinstance(answer, JobFailedError) else answer, file=output)
