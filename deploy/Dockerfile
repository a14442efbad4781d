# The image, for every architecture that buildx is asked for:
#   docker buildx build -f deploy/Dockerfile --platform linux/amd64,linux/arm64 -t atoll .
# deploy/image needs neither buildx nor a registry: it fills /out itself, and builds only the last stage.
FROM --platform=$BUILDPLATFORM golang:1.26 AS build
ARG TARGETOS TARGETARCH
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN deploy/check-go \
 && CGO_ENABLED=0 GOOS=$TARGETOS GOARCH=$TARGETARCH go build -trimpath -o /out/atoll ./cmd/atoll \
 && deploy/notices /out/atoll >/out/THIRD-PARTY-NOTICES \
 && cp LICENSE /out \
 && mkdir -p /out/data /out/tmp /out/backups

FROM scratch
COPY --from=build /out/atoll /atoll
COPY --from=build /out/LICENSE /LICENSE
COPY --from=build /out/THIRD-PARTY-NOTICES /THIRD-PARTY-NOTICES
COPY --from=build --chown=65532:65532 /out/data /data
COPY --from=build --chown=65532:65532 /out/tmp /tmp
COPY --from=build --chown=65532:65532 /out/backups /var/backups
USER 65532:65532
ENV ATOLL_DATA_DIR=/data ATOLL_CONTAINER=true
VOLUME /data
# Redis clients, the admin API, other nodes, HTTP probes. The first two can be published as they are: ATOLL_CONTAINER has them listen, and ask for a token.
EXPOSE 6379 8379 7379 9380
ENTRYPOINT ["/atoll"]
CMD ["server"]
