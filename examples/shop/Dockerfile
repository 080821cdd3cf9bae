FROM python:3.13-slim
WORKDIR /srv/shop
COPY wheels wheels
RUN pip install --no-cache-dir "$(ls wheels/bunqueue_py-*.whl)[cron]" flask gunicorn
RUN useradd --create-home shop && install -d -o shop /data
COPY shop shop
USER shop
ENV SHOP_DATA=/data
