services:
  web:
    build: .
    command: ["gunicorn", "--workers", "2", "--bind", "0.0.0.0:8000", "shop.web:app"]
    environment: ["BUNQUEUE_KEEPER=1"]
    ports: ["127.0.0.1:8000:8000"]
    volumes: ["data:/data"]
    init: true
    restart: unless-stopped
    stop_grace_period: 60s
  worker:
    build: .
    command: ["bunqueue-py", "run", "shop:tasks", "--concurrency", "4", "--max-hung", "8"]
    volumes: ["data:/data"]
    init: true
    restart: unless-stopped
    stop_grace_period: 60s
volumes:
  data:
