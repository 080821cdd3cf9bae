name: Bug
description: Something does not work as the manual says. For a vulnerability, see the security policy.
body:
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Add the traceback or the log. Do not attach a queue's file, which has the data of your jobs.
    validations:
      required: true
  - type: textarea
    id: program
    attributes:
      label: A small program that shows it
      render: python
  - type: input
    id: versions
    attributes:
      label: Versions
      description: Of bunqueue-py (`pip show bunqueue-py`, or the commit), Python and the operating system.
    validations:
      required: true
  - type: dropdown
    id: storage
    attributes:
      label: Where are the jobs?
      options:
        - In memory
        - In a file of one process
        - In a file that several processes share
