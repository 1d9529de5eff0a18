# An image of the framework. `make release` makes the wheels in dist/. Run this in the folder above it:
#   docker build --file config/kubernetes/Dockerfile --tag registry.example.com/store:1 .
# With code of your own, use the Dockerfile that `af new` makes instead.
FROM python:3.13-slim
COPY dist /wheels
# The wheels are named by their paths. By name, pip would also look on the public index, where anybody can publish.
RUN pip install --no-cache-dir "$(echo /wheels/app_framework-*.whl)[oidc]" /wheels/app_framework_starter_server-*.whl \
    && useradd --uid 1000 app
WORKDIR /app
USER 1000
CMD ["af", "node", "start"]
