openapi: "3.0.3"
info:
  title: bargee
  version: "0.1.0"
  description: >-
    The HTTP API of the bargee agent. It is served on a Unix socket and, if `api.listen` is set, on
    TCP; see docs/reference/api.md. Timestamps are Unix milliseconds. Optional fields are omitted
    when they are empty, false, zero or unknown. Clients should tolerate enum values that they do
    not know. Streams of container output use Docker's framing: each frame has the header `[stream,
    0, 0, 0, length as 4 big-endian bytes]`, followed by the data. Stream 1 is standard output,
    stream 2 is standard error, and stream 3 is a JSON message from the agent. The routes under
    `/v1/cluster` return 409 on an agent that is not a coordinator. An agent with only the
    coordinator role returns 409 on all routes that need a container engine or local workloads.
security:
  - {token: []}
  - {}
paths:
  /health/live:
    get:
      description: >-
        Liveness check. Fails if a message or deadline has been waiting for the agent's monitor
        thread for more than 30 seconds; the agent should then be restarted. An unreachable engine
        or a slow disk does not fail this check.
      responses:
        "200":
          description: The agent is alive.
          content: {application/json: {schema: {$ref: "#/components/schemas/HealthResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503":
          description: The monitor thread is stuck, or the API has too many requests.
          content:
            application/json:
              schema:
                oneOf:
                  - {$ref: "#/components/schemas/HealthResponse"}
                  - {$ref: "#/components/schemas/ErrorBody"}
        "504": {$ref: "#/components/responses/504"}
  /health/ready:
    get:
      description: >-
        Readiness check. Fails until the journal is replayed and the engine has listed its
        containers, and while the engine is unreachable. An agent with only the coordinator role is
        ready while it serves the cluster.
      responses:
        "200":
          description: The agent is ready.
          content: {application/json: {schema: {$ref: "#/components/schemas/HealthResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503":
          description: The agent is not ready, or the API has too many requests.
          content:
            application/json:
              schema:
                oneOf:
                  - {$ref: "#/components/schemas/HealthResponse"}
                  - {$ref: "#/components/schemas/ErrorBody"}
        "504": {$ref: "#/components/responses/504"}
  /metrics:
    get:
      description: Returns metrics in the Prometheus text format.
      responses:
        "200": {description: "The current metrics.", content: {text/plain: {}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms:
    get:
      description: >-
        Lists workloads. A read-only token sees no manifests, probe output or container output.
      parameters:
        - name: source
          in: query
          example: local
          description: Only workloads from this source.
          schema: {type: string, enum: [managed, local, directory, cluster, controlplane]}
        - name: application
          in: query
          example: default
          description: Only workloads of this application.
          schema: {type: string}
        - name: state
          in: query
          example: Running
          description: Only workloads in this state.
          schema: {type: string, enum: [Pending, Running, Stopping, Stopped, Succeeded, Failed]}
      responses:
        "200":
          description: The matching workloads.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Workload"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms/{id}:
    get:
      description: >-
        Returns one workload. A read-only token sees no manifest, probe output or container output.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The workload.
          content: {application/json: {schema: {$ref: "#/components/schemas/Workload"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    delete:
      description: Removes a workload and its containers.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: cascade
          in: query
          example: false
          description: Also act on all workloads that depend on this one, dependents first.
          schema: {type: boolean}
        - name: force
          in: query
          example: false
          description: Do not wait for the workloads that depend on this one.
          schema: {type: boolean}
        - name: volumes
          in: query
          example: false
          description: >-
            Also delete the volumes that the image declares with `VOLUME`, with their data. Named
            volumes are always kept.
          schema: {type: boolean}
      responses:
        "202":
          description: The request was accepted as a background task.
          content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms/{id}/start:
    post:
      description: Starts a workload.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
      responses:
        "202":
          description: The request was accepted as a background task.
          content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms/{id}/stop:
    post:
      description: Stops a workload. It stays stopped until it is started again.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: cascade
          in: query
          example: false
          description: Also act on all workloads that depend on this one, dependents first.
          schema: {type: boolean}
      responses:
        "202":
          description: The request was accepted as a background task.
          content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms/{id}/restart:
    post:
      description: Stops a workload's container and starts it again.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
      responses:
        "202":
          description: The request was accepted as a background task.
          content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms/{id}/rebuild:
    post:
      description: Pulls a workload's image and recreates its container.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
      responses:
        "202":
          description: The request was accepted as a background task.
          content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms/{id}/kill:
    post:
      description: Sends a signal to a workload's container.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: signal
          in: query
          example: SIGHUP
          description: Signal name or number. Defaults to SIGKILL.
          schema: {type: string}
      responses:
        "202":
          description: The request was accepted as a background task.
          content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms/{id}/set:
    post:
      description: >-
        Changes a workload's resource limits without recreating its container. The limits are in
        effect once `observedGeneration` reaches the returned generation. If the engine rejects
        them, the agent restores the old limits in a newer generation and sets `rejectedResize`.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              minProperties: 1
              properties:
                cpus: {description: "A value as in `spec.resources`, or null to remove it."}
                cpuShares: {description: "A value as in `spec.resources`, or null to remove it."}
                memory: {description: "A value as in `spec.resources`, or null to remove it."}
                memoryReservation:
                  description: A value as in `spec.resources`, or null to remove it.
                memorySwap: {description: "A value as in `spec.resources`, or null to remove it."}
                cpuset: {description: "A value as in `spec.resources`, or null to remove it."}
                cpuBind: {description: "A value as in `spec.resources`, or null to remove it."}
                pids: {description: "A value as in `spec.resources`, or null to remove it."}
      responses:
        "200":
          description: The change was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/Applied"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "422": {$ref: "#/components/responses/422"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms/{id}/history:
    get:
      description: Lists the last 10 generations of a workload's manifest, oldest first.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The workload's history.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/HistoryEntry"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms/{id}/rollback:
    post:
      description: >-
        Applies an earlier manifest of a workload as a new generation. Returns 404 if the history
        has no such manifest, and 409 unless the workload's source is `local`.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: to
          in: query
          example: 1
          description: >-
            The generation to restore. The default is the newest one that did not fail and whose
            manifest differs from the current one.
          schema: {type: integer, minimum: 0}
        - name: overcommit
          in: query
          example: false
          description: Allow memory reservations to exceed the node's capacity.
          schema: {type: boolean}
      responses:
        "200":
          description: The change was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/Applied"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "422": {$ref: "#/components/responses/422"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms/{id}/logs:
    get:
      description: >-
        Returns a workload's log. Lines of the form `[bargee: ...]` mark gaps and changes of
        container.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: follow
          in: query
          example: false
          description: Keep streaming until the workload is stopped, finishes or is removed.
          schema: {type: boolean}
        - name: tail
          in: query
          example: 10
          description: Return only this many lines from the end.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
        - name: since
          in: query
          example: 0
          description: Return only lines written at or after this time.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
        - name: timestamps
          in: query
          example: false
          description: Prefix each line with its timestamp.
          schema: {type: boolean}
        - name: previous
          in: query
          example: false
          description: Return only the output of the last run that has ended. Not with `follow`.
          schema: {type: boolean}
      responses:
        "200": {description: "The log lines.", content: {text/plain: {}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/logs/{ids}:
    get:
      description: >-
        Returns the logs of several workloads, each line as `NAME | TEXT`. Without `follow`, the
        lines are ordered by time. `tail` applies to each workload.
      parameters:
        - name: ids
          in: path
          required: true
          example: web
          description: Workload names or UIDs, separated by commas.
          schema: {type: string, minLength: 1}
        - name: follow
          in: query
          example: false
          description: Keep streaming until all workloads are stopped, finished or removed.
          schema: {type: boolean}
        - name: tail
          in: query
          example: 10
          description: Return only this many lines from the end.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
        - name: since
          in: query
          example: 0
          description: Return only lines written at or after this time.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
        - name: timestamps
          in: query
          example: false
          description: Prefix each line with its timestamp.
          schema: {type: boolean}
      responses:
        "200": {description: "The log lines.", content: {text/plain: {}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms/{id}/output:
    get:
      description: >-
        Streams a workload's output until it exits. Frames of stream 3 contain an OutputEvent.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: run
          in: query
          example: false
          description: End the stream if a deploy turns the one-off run into a regular workload.
          schema: {type: boolean}
      responses:
        "200":
          description: The framed output.
          content: {application/vnd.docker.multiplexed-stream: {}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms/{id}/exec/sessions:
    get:
      description: Lists the exec sessions that are running in a workload's container.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The sessions.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/ExecSession"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    post:
      description: >-
        Runs a command in a workload's container. The response is the framed output, and the last
        frame contains an ExecResult. With `Connection: Upgrade` and `Upgrade: tcp`, the status is
        101 and the client can send frames too: stream 0 for standard input, and stream 3 for an
        ExecControl.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ExecBody"}}}
      responses:
        "200":
          description: The framed output.
          content: {application/vnd.docker.multiplexed-stream: {}}
        "101": {description: "The connection now carries frames in both directions."}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms/{id}/exec/sessions/{session}:
    delete:
      description: Ends an exec session, including the processes that it started.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: session
          in: path
          required: true
          example: 1
          description: Session ID.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
      responses:
        "200":
          description: The session was ended.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/tasks/{task}:
    get:
      description: Returns the state of a background task.
      parameters:
        - name: task
          in: path
          required: true
          example: 1
          description: Task ID.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
      responses:
        "200":
          description: The task.
          content: {application/json: {schema: {$ref: "#/components/schemas/Task"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/deploy/microservices:apply:
    post:
      description: Applies manifests of any kind. Either all of them are applied or none.
      parameters:
        - name: dryRun
          in: query
          example: false
          description: Report what would change without changing anything.
          schema: {type: boolean}
        - name: prune
          in: query
          example: false
          description: >-
            Remove previously applied workloads of the same applications that are not in the
            manifests.
          schema: {type: boolean}
        - name: start
          in: query
          example: false
          description: Also start stopped and failed workloads, and retry failed updates.
          schema: {type: boolean}
        - name: overcommit
          in: query
          example: false
          description: Allow memory reservations to exceed the node's capacity.
          schema: {type: boolean}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/ApplyBody"}}
          application/yaml: {schema: {type: string, description: "The text of one manifest file."}}
      responses:
        "200":
          description: The changes that were stored, or that would be in a dry run.
          content: {application/json: {schema: {$ref: "#/components/schemas/Applied"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "422": {$ref: "#/components/responses/422"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/deploy/microservices:run:
    post:
      description: Creates a one-off workload, as `bargee run` does.
      parameters:
        - name: rm
          in: query
          example: false
          description: Remove the workload when it has finished.
          schema: {type: boolean}
        - name: timeout
          in: query
          example: "60s"
          description: Maximum time that the workload may run.
          schema: {type: string, pattern: "^[0-9]{1,6}(ms|s|m|h)$"}
        - name: id
          in: query
          example: a1
          description: >-
            Idempotency key. Repeating a request with the same key does not run the workload again.
          schema: {type: string, pattern: "^[0-9a-f]{1,32}$"}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/ApplyBody"}}
          application/yaml: {schema: {type: string, description: "The text of one manifest file."}}
      responses:
        "200":
          description: The workload was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/Applied"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "422": {$ref: "#/components/responses/422"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/deploy/microservices:attach:
    post:
      description: >-
        Creates a one-off workload with `spec.stdin` or `spec.tty` and attaches to it, as
        `bargee run -it` does. Requires `Connection: Upgrade` and `Upgrade: tcp`. The client sends
        frames as for exec. The agent's frames of stream 3 contain an OutputEvent. The workload is
        stopped when the connection ends. Not available on containerd.
      parameters:
        - name: rm
          in: query
          example: false
          description: Remove the workload when it has finished.
          schema: {type: boolean}
        - name: timeout
          in: query
          example: "60s"
          description: Maximum time that the workload may run.
          schema: {type: string, pattern: "^[0-9]{1,6}(ms|s|m|h)$"}
        - name: cols
          in: query
          example: 80
          description: Terminal width in columns. Defaults to 80.
          schema: {type: integer, minimum: 0, maximum: 65535}
        - name: rows
          in: query
          example: 24
          description: Terminal height in rows. Defaults to 24.
          schema: {type: integer, minimum: 0, maximum: 65535}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/ApplyBody"}}
          application/yaml: {schema: {type: string, description: "The text of one manifest file."}}
      responses:
        "101": {description: "The connection now carries frames in both directions."}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "422": {$ref: "#/components/responses/422"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/events:
    get:
      description: >-
        Streams state transitions, one Transition object per line. Empty lines are heartbeats.
      parameters:
        - name: since
          in: query
          example: 0
          description: Return only events with a higher `seq`.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
        - name: sinceTime
          in: query
          example: 0
          description: Return only events at or after this time on the device's clock.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
        - name: within
          in: query
          example: "10m"
          description: Return only events that are at most this old.
          schema: {type: string, pattern: "^[0-9]{1,6}(ms|s|m|h)$"}
        - name: follow
          in: query
          example: false
          description: Keep streaming new events.
          schema: {type: boolean}
      responses:
        "200": {description: "The transitions, oldest first.", content: {application/x-ndjson: {}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/journal:
    get:
      description: >-
        Lists the journal entries, which record engine operations that have not been confirmed yet.
      responses:
        "200":
          description: The entries.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/JournalEntry"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/journal/replay:
    post:
      description: Replays all failed journal entries.
      responses:
        "200":
          description: The replay was requested.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/journal/{seq}:
    get:
      description: Returns one journal entry.
      parameters:
        - name: seq
          in: path
          required: true
          example: 1
          description: Sequence number of the journal entry.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
      responses:
        "200":
          description: The entry.
          content: {application/json: {schema: {$ref: "#/components/schemas/JournalEntry"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    delete:
      description: Deletes a journal entry without replaying it.
      parameters:
        - name: seq
          in: path
          required: true
          example: 1
          description: Sequence number of the journal entry.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
      responses:
        "200":
          description: The entry was deleted.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/journal/{seq}/replay:
    post:
      description: Replays one journal entry now.
      parameters:
        - name: seq
          in: path
          required: true
          example: 1
          description: Sequence number of the journal entry.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
      responses:
        "200":
          description: The replay was requested.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/images:
    get:
      description: Lists the images on the device.
      responses:
        "200":
          description: The images.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Image"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/images/{name}:
    delete:
      description: Removes an image that no workload or container uses.
      parameters:
        - name: name
          in: path
          required: true
          example: none
          description: Image reference or ID.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The image was removed.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/images:pull:
    post:
      description: Pulls an image in the background.
      parameters:
        - name: image
          in: query
          required: true
          example: "127.0.0.1:1/none:1"
          description: Image reference.
          schema: {type: string, minLength: 1}
      responses:
        "202":
          description: The request was accepted as a background task.
          content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "422": {$ref: "#/components/responses/422"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    delete:
      description: Cancels the pulls of an image that clients requested.
      parameters:
        - name: image
          in: query
          required: true
          example: "127.0.0.1:1/none:1"
          description: Image reference.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The pulls were canceled.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/images:prune:
    post:
      description: >-
        Removes the unused images that bargee pulled, except those that a client pulled or loaded in
        the last hour.
      parameters:
        - name: dryRun
          in: query
          example: false
          description: Report what would change without changing anything.
          schema: {type: boolean}
      responses:
        "200":
          description: The removed images, and any errors.
          content: {application/json: {schema: {$ref: "#/components/schemas/PrunedImages"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/images:load:
    post:
      description: Loads an image archive in the format of `docker save`. The size is not limited.
      requestBody:
        required: true
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
      responses:
        "200":
          description: The loaded images.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Image"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/volumes:
    get:
      description: Lists the named volumes.
      parameters:
        - name: engineName
          in: query
          example: shop_data
          description: Lists only the engine's volume with this name, even if bargee has never used it.
          schema: {type: string}
      responses:
        "200":
          description: The volumes.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Volume"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/volumes/{name}:
    delete:
      description: Removes a volume that no workload or container uses.
      parameters:
        - name: name
          in: path
          required: true
          example: none
          description: "`application/name`, or the volume's name in the engine."
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The volume was removed.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/registries:
    get:
      description: Lists the configured registries.
      responses:
        "200":
          description: The registries.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Registry"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/registries/{name}:
    delete:
      description: Removes a registry's configuration.
      parameters:
        - name: name
          in: path
          required: true
          example: none
          description: Registry name.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The registry was removed.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/models:
    get:
      description: Lists the models.
      responses:
        "200":
          description: The models, sorted by name.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/CatalogItem"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/models/{name}:
    get:
      description: Returns one model.
      parameters:
        - name: name
          in: path
          required: true
          example: none
          description: Name of the model.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The model.
          content: {application/json: {schema: {$ref: "#/components/schemas/CatalogItem"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    delete:
      description: Removes a model and its files. Fails if a workload uses it.
      parameters:
        - name: name
          in: path
          required: true
          example: none
          description: Name of the model.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The model was removed.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/models:pull:
    post:
      description: Downloads a deployed model again, in the background.
      parameters:
        - name: name
          in: query
          required: true
          example: none
          description: Name of the model.
          schema: {type: string, minLength: 1}
      responses:
        "202":
          description: The request was accepted as a background task.
          content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/models:prune:
    post:
      description: Removes the unused models that were deployed through the API.
      parameters:
        - name: dryRun
          in: query
          example: false
          description: Report what would change without changing anything.
          schema: {type: boolean}
      responses:
        "200":
          description: The models that were removed, or would be in a dry run.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/CatalogItem"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/deploy/models:apply:
    post:
      description: >-
        Applies manifests of kind `Model`. Like `/v1/deploy/microservices:apply`, it also
        accepts the other kinds.
      parameters:
        - name: dryRun
          in: query
          example: false
          description: Report what would change without changing anything.
          schema: {type: boolean}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/ApplyBody"}}
          application/yaml: {schema: {type: string, description: "The text of one manifest file."}}
      responses:
        "200":
          description: The changes that were stored, or that would be in a dry run.
          content: {application/json: {schema: {$ref: "#/components/schemas/Applied"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "422": {$ref: "#/components/responses/422"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/knowledge:
    get:
      description: Lists the knowledge bases.
      responses:
        "200":
          description: The knowledge bases, sorted by name.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/CatalogItem"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/knowledge/{name}:
    get:
      description: Returns one knowledge base.
      parameters:
        - name: name
          in: path
          required: true
          example: none
          description: Name of the knowledge base.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The knowledge base.
          content: {application/json: {schema: {$ref: "#/components/schemas/CatalogItem"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    delete:
      description: Removes a knowledge base and its files. Fails if a workload uses it.
      parameters:
        - name: name
          in: path
          required: true
          example: none
          description: Name of the knowledge base.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The knowledge base was removed.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/knowledge:pull:
    post:
      description: Downloads a deployed knowledge base again, in the background.
      parameters:
        - name: name
          in: query
          required: true
          example: none
          description: Name of the knowledge base.
          schema: {type: string, minLength: 1}
      responses:
        "202":
          description: The request was accepted as a background task.
          content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/knowledge:prune:
    post:
      description: Removes the unused knowledge bases that were deployed through the API.
      parameters:
        - name: dryRun
          in: query
          example: false
          description: Report what would change without changing anything.
          schema: {type: boolean}
      responses:
        "200":
          description: The knowledge bases that were removed, or would be in a dry run.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/CatalogItem"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/deploy/knowledge:apply:
    post:
      description: >-
        Applies manifests of kind `Knowledge`. Like `/v1/deploy/microservices:apply`, it also
        accepts the other kinds.
      parameters:
        - name: dryRun
          in: query
          example: false
          description: Report what would change without changing anything.
          schema: {type: boolean}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/ApplyBody"}}
          application/yaml: {schema: {type: string, description: "The text of one manifest file."}}
      responses:
        "200":
          description: The changes that were stored, or that would be in a dry run.
          content: {application/json: {schema: {$ref: "#/components/schemas/Applied"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "422": {$ref: "#/components/responses/422"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/node/resources:
    get:
      description: >-
        Returns the device's CPU and memory capacity, how workloads use it, and any limits that
        differ from their expected values.
      responses:
        "200":
          description: The resource report.
          content: {application/json: {schema: {$ref: "#/components/schemas/NodeResources"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/node/resources:fix:
    post:
      description: >-
        Returns the resource report, applies the limits that differ again, and rewrites damaged
        rows.
      responses:
        "200":
          description: The resource report from before the fix.
          content: {application/json: {schema: {$ref: "#/components/schemas/NodeResources"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/status:
    get:
      description: Returns the status of the agent and its container engine.
      responses:
        "200":
          description: The status.
          content: {application/json: {schema: {$ref: "#/components/schemas/Status"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/controlplane:
    get:
      description: Returns the workload of the control plane, the ioFog Controller on this device.
      responses:
        "200":
          description: The control plane's workload.
          content: {application/json: {schema: {$ref: "#/components/schemas/Workload"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    delete:
      description: Deletes the control plane. Fails while the device is provisioned.
      parameters:
        - name: volumes
          in: query
          example: true
          description: Also delete the Controller's database and logs.
          schema: {type: boolean}
      responses:
        "202":
          description: The request was accepted as a background task.
          content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/controlplane/manifest:
    get:
      description: Returns the control plane's manifest, with secrets replaced by `***`.
      responses:
        "200":
          description: A manifest of kind `ControlPlane`.
          content: {application/json: {schema: {type: object}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/controlplane/restart:
    post:
      description: Restarts the control plane, which keeps its UUID and its volumes.
      parameters:
        - name: pull
          in: query
          example: true
          description: Pull the image again and recreate the container.
          schema: {type: boolean}
      responses:
        "202":
          description: The request was accepted as a background task.
          content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/version:
    get:
      description: Returns the version of bargee.
      responses:
        "200":
          description: The version.
          content: {application/json: {schema: {$ref: "#/components/schemas/Version"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/config:
    get:
      description: Returns the agent's configuration.
      responses:
        "200":
          description: The value of each configuration key.
          content:
            application/json: {schema: {type: object, additionalProperties: {type: string}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/confirm:
    post:
      description: Acknowledges a condition that blocks reconciliation.
      parameters:
        - name: condition
          in: query
          example: ManifestSyncSuspended
          description: >-
            The condition type. Required if several conditions are waiting for confirmation.
          schema: {type: string}
      responses:
        "200":
          description: The condition was acknowledged.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/quiesce:
    post:
      description: Pauses reconciliation. Changes are stored and take effect when it resumes.
      parameters:
        - name: for
          in: query
          example: "15m"
          description: How long to pause. At most 24h.
          schema: {type: string, pattern: "^[0-9]{1,6}(ms|s|m|h)$"}
      responses:
        "200":
          description: Reconciliation is paused.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/resume:
    post:
      description: Resumes reconciliation.
      responses:
        "200":
          description: Reconciliation has resumed.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/adopt:
    post:
      description: Adopts containers created by an agent with a different database.
      parameters:
        - name: name
          in: query
          example: web
          description: The workload whose container to adopt. Defaults to all workloads.
          schema: {type: string}
      responses:
        "200":
          description: The containers were adopted.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/provision:
    post:
      description: >-
        Provisions the node with an ioFog Controller. Returns 400 if the Controller rejects the key,
        and 503 if a request to it fails; `details` is then a `ControllerFailure`. Returns 409 if
        the node is provisioned with another URL, or the Controller refuses the node.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ProvisionBody"}}}
      responses:
        "200":
          description: The node's credential is stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
    delete:
      description: >-
        Removes the ioFog Controller's workloads, registries and catalog items, and deletes the
        node's credential. Volumes are kept. Also succeeds if the Controller is unreachable or the
        node is not provisioned.
      responses:
        "200":
          description: The removal is stored. Containers may still be stopping.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
  /v1/system/token:rotate:
    post:
      description: Generates a new API token, which replaces all tokens in its file.
      parameters:
        - name: readOnly
          in: query
          example: true
          description: Rotate the token in `api.readTokenFile` instead of `api.tokenFile`.
          schema: {type: boolean}
      responses:
        "200":
          description: The new token.
          content: {application/json: {schema: {$ref: "#/components/schemas/Token"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ui/{proxy}/codes:
    post:
      description: >-
        Creates a one-time code for logging in to the dashboard through `bargee ui`. Returns 409
        unless the request arrives on the Unix socket without a token.
      parameters:
        - name: proxy
          in: path
          required: true
          example: 7
          description: A random number that identifies one run of `bargee ui`.
          schema: {type: integer, minimum: 0}
        - name: readOnly
          in: query
          example: true
          description: Make the session read-only.
          schema: {type: boolean}
      responses:
        "200":
          description: The code.
          content: {application/json: {schema: {$ref: "#/components/schemas/LoginCode"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
  /v1/ui/{proxy}/connect:
    post:
      description: >-
        Permanently restricts this connection to the dashboard, so that `bargee ui` can forward an
        untrusted client's requests on it. Requires `Connection: Upgrade` and `Upgrade: tcp`.
        Returns 409 unless the request arrives on the Unix socket without a token.
      parameters:
        - name: proxy
          in: path
          required: true
          example: 7
          description: A random number that identifies one run of `bargee ui`.
          schema: {type: integer, minimum: 0}
      responses:
        "101":
          description: Further requests on the connection need a dashboard session of this proxy.
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
  /v1/cluster:
    get:
      description: >-
        Returns the state of the cluster, and the conditions of the cluster and its nodes.
      responses:
        "200":
          description: The cluster.
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterInfo"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms:
    get:
      description: >-
        Lists the instances of cluster workloads. A workload without an instance has one item with
        an empty `node`. All instances of a workload share its `uid`. An instance's `generation`
        is the workload's, unless a rollout keeps the instance on an earlier one. Without `name`,
        the response is chunked. A list of more than 500 instances is not one snapshot:
        each workload is shown as it was when it was read.
      parameters:
        - name: source
          in: query
          example: local
          description: Only workloads from this source.
          schema: {type: string, enum: [managed, local, directory, cluster, controlplane]}
        - name: application
          in: query
          example: default
          description: Only workloads of this application.
          schema: {type: string}
        - name: state
          in: query
          example: Running
          description: Only workloads in this state.
          schema:
            type: string
            enum: [Pending, Running, Stopping, Stopped, Succeeded, Failed, AgentDisconnected,
              NotScheduled, Unassigned]
        - name: name
          in: query
          example: web
          description: Only the instances of this workload, which must exist.
          schema: {type: string}
        - name: node
          in: query
          example: n1
          description: Only the instances on this node.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200":
          description: The matching workloads.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Workload"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}:
    get:
      description: Returns one instance of a cluster workload.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: node
          in: query
          example: n1
          description: The instance's node. Required if the workload has several instances.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200":
          description: The workload.
          content: {application/json: {schema: {$ref: "#/components/schemas/Workload"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    delete:
      description: Removes a cluster workload from all of its nodes.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: cascade
          in: query
          example: false
          description: Also act on all workloads that depend on this one, dependents first.
          schema: {type: boolean}
        - name: force
          in: query
          example: false
          description: Do not wait for the workloads that depend on this one.
          schema: {type: boolean}
        - name: volumes
          in: query
          example: false
          description: >-
            Also delete the volumes that the image declares with `VOLUME`, with their data. Named
            volumes are always kept.
          schema: {type: boolean}
        - name: node
          in: query
          example: n1
          description: Remove only the unassigned instance on this node.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "202":
          description: The request was stored. The nodes carry it out later.
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterAccepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}/start:
    post:
      description: >-
        Starts the instances of a cluster workload. Each has `cluster.pending` until its node has
        applied the request.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: node
          in: query
          example: n1
          description: Only the instance on this node.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "202":
          description: The request was stored. The nodes carry it out later.
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterAccepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}/stop:
    post:
      description: >-
        Stops the instances of a cluster workload. Each has `cluster.pending` until its node has
        applied the request.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: cascade
          in: query
          example: false
          description: Also act on all workloads that depend on this one, dependents first.
          schema: {type: boolean}
        - name: node
          in: query
          example: n1
          description: Only the instance on this node.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "202":
          description: The request was stored. The nodes carry it out later.
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterAccepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}/restart:
    post:
      description: >-
        Restarts the instances of a cluster workload. Each has `cluster.pending` until its node has
        applied the request.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: node
          in: query
          example: n1
          description: Only the instance on this node.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "202":
          description: The request was stored. The nodes carry it out later.
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterAccepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}/rebuild:
    post:
      description: >-
        Rebuilds the instances of a cluster workload. Each has `cluster.pending` until its node has
        applied the request.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: node
          in: query
          example: n1
          description: Only the instance on this node.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "202":
          description: The request was stored. The nodes carry it out later.
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterAccepted"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}/set:
    post:
      description: >-
        Changes the resource limits of all instances of a cluster workload. A change that a node
        rejects is reported in `cluster.rejection` or `rejectedResize`, and is not undone.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              minProperties: 1
              properties:
                cpus: {description: "A value as in `spec.resources`, or null to remove it."}
                cpuShares: {description: "A value as in `spec.resources`, or null to remove it."}
                memory: {description: "A value as in `spec.resources`, or null to remove it."}
                memoryReservation:
                  description: A value as in `spec.resources`, or null to remove it.
                memorySwap: {description: "A value as in `spec.resources`, or null to remove it."}
                cpuset: {description: "A value as in `spec.resources`, or null to remove it."}
                cpuBind: {description: "A value as in `spec.resources`, or null to remove it."}
                pids: {description: "A value as in `spec.resources`, or null to remove it."}
      responses:
        "200":
          description: The change was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/Applied"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "422": {$ref: "#/components/responses/422"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}/history:
    get:
      description: Lists the recent generations of a cluster workload's manifest, oldest first.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The workload's history.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/HistoryEntry"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}/rollout:
    get:
      description: Returns the progress of a cluster workload's latest generation across its nodes.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: instances
          in: query
          example: 5
          description: >-
            Also return up to this many instances, those furthest from being ready first. Instances
            that wait for a later batch are left out, as are those on unreachable nodes unless there
            are no others.
          schema: {type: integer, minimum: 0, maximum: 100}
      responses:
        "200":
          description: The workload's rollout.
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterRollout"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}/rollout:pause:
    post:
      description: Releases no further batches of a rollout. Returns 409 if none is in progress.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The change was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}/rollout:resume:
    post:
      description: Continues a paused rollout, unless the update has failed on every reachable node.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The change was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}/rollout:undo:
    post:
      description: >-
        Applies an earlier manifest of a cluster workload as a new generation. Returns 404 if the
        history lacks the generation `to`, and 409 if it has no earlier completed generation.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: to
          in: query
          example: 1
          description: >-
            The generation to restore. The default is the last one that was rolled out completely
            and whose manifest differs from the current one.
          schema: {type: integer, minimum: 0}
      responses:
        "200":
          description: The change was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/Applied"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "422": {$ref: "#/components/responses/422"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/rollouts:
    get:
      description: Lists the rollout of each cluster workload.
      responses:
        "200":
          description: The rollouts, sorted by workload.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/ClusterRollout"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}/logs:
    get:
      description: Returns an instance's log from its node.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: follow
          in: query
          example: false
          description: Keep streaming until the workload is stopped, finishes or is removed.
          schema: {type: boolean}
        - name: tail
          in: query
          example: 10
          description: Return only this many lines from the end.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
        - name: since
          in: query
          example: 0
          description: Return only lines written at or after this time.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
        - name: timestamps
          in: query
          example: false
          description: Prefix each line with its timestamp.
          schema: {type: boolean}
        - name: previous
          in: query
          example: false
          description: Return only the output of the last run that has ended. Not with `follow`.
          schema: {type: boolean}
        - name: node
          in: query
          example: n1
          description: The instance's node. Required if the workload has several instances.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200": {description: "The log lines.", content: {text/plain: {}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}/output:
    get:
      description: >-
        Waits until an instance is on its node, and streams its output from there until it exits.
        The last OutputEvent has an `error` if the workload is not scheduled, or its node rejects
        it, is down or has no API address.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: run
          in: query
          example: false
          description: End the stream if a deploy turns the one-off run into a regular workload.
          schema: {type: boolean}
        - name: node
          in: query
          example: n1
          description: The instance's node. Required if the workload has several instances.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200":
          description: The framed output.
          content: {application/vnd.docker.multiplexed-stream: {}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}/exec/sessions:
    get:
      description: Lists the exec sessions of an instance.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: node
          in: query
          example: n1
          description: The instance's node. Required if the workload has several instances.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200":
          description: The sessions.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/ExecSession"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    post:
      description: Runs a command in an instance's container, like the local route.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: node
          in: query
          example: n1
          description: The instance's node. Required if the workload has several instances.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ExecBody"}}}
      responses:
        "200":
          description: The framed output.
          content: {application/vnd.docker.multiplexed-stream: {}}
        "101": {description: "The connection now carries frames in both directions."}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ms/{id}/exec/sessions/{session}:
    delete:
      description: Ends an exec session of an instance.
      parameters:
        - name: id
          in: path
          required: true
          example: web
          description: A workload's name, `application.name`, UID or UID prefix.
          schema: {type: string, minLength: 1}
        - name: session
          in: path
          required: true
          example: 1
          description: Session ID.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
        - name: node
          in: query
          example: n1
          description: The instance's node. Required if the workload has several instances.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200":
          description: The session was ended.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/deploy/microservices:apply:
    post:
      description: >-
        Applies workload, registry and node manifests to the cluster. Either all of them are applied
        or none.
      parameters:
        - name: dryRun
          in: query
          example: false
          description: Report what would change without changing anything.
          schema: {type: boolean}
        - name: prune
          in: query
          example: false
          description: >-
            Remove previously applied workloads of the same applications that are not in the
            manifests.
          schema: {type: boolean}
        - name: start
          in: query
          example: false
          description: Also start workloads that were stopped on request.
          schema: {type: boolean}
        - name: node
          in: query
          example: n1
          description: The placement of manifests that have none. Excludes `selector`.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
        - name: selector
          in: query
          example: ""
          description: >-
            The placement of manifests that have none, as `KEY=VALUE,KEY=VALUE`. The key `pool`
            selects a pool.
          schema: {type: string}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/ApplyBody"}}
          application/yaml: {schema: {type: string, description: "The text of one manifest file."}}
      responses:
        "200":
          description: The changes that were stored, or that would be in a dry run.
          content: {application/json: {schema: {$ref: "#/components/schemas/Applied"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "422": {$ref: "#/components/responses/422"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/deploy/microservices:run:
    post:
      description: >-
        Creates a one-off workload on one node. Without a placement, that is any node that fits.
      parameters:
        - name: rm
          in: query
          example: false
          description: Remove the workload when it has finished.
          schema: {type: boolean}
        - name: timeout
          in: query
          example: "60s"
          description: Maximum time that the workload may run.
          schema: {type: string, pattern: "^[0-9]{1,6}(ms|s|m|h)$"}
        - name: id
          in: query
          example: a1
          description: >-
            Idempotency key. Repeating a request with the same key does not run the workload again.
          schema: {type: string, pattern: "^[0-9a-f]{1,32}$"}
        - name: node
          in: query
          example: n1
          description: The placement of manifests that have none. Excludes `selector`.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
        - name: selector
          in: query
          example: ""
          description: >-
            The placement of manifests that have none, as `KEY=VALUE,KEY=VALUE`. The key `pool`
            selects a pool.
          schema: {type: string}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/ApplyBody"}}
          application/yaml: {schema: {type: string, description: "The text of one manifest file."}}
      responses:
        "200":
          description: The workload was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/Applied"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "422": {$ref: "#/components/responses/422"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/events:
    get:
      description: >-
        Streams the state changes of instances and nodes that this coordinator has seen since it
        started, one Transition object per line. Empty lines are heartbeats.
      parameters:
        - name: since
          in: query
          example: 0
          description: Return only events with a higher `seq`.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
        - name: sinceTime
          in: query
          example: 0
          description: Return only events at or after this time on the device's clock.
          schema: {type: integer, minimum: 0, maximum: 9007199254740991}
        - name: within
          in: query
          example: "10m"
          description: Return only events that are at most this old.
          schema: {type: string, pattern: "^[0-9]{1,6}(ms|s|m|h)$"}
        - name: follow
          in: query
          example: false
          description: Keep streaming new events.
          schema: {type: boolean}
        - name: node
          in: query
          example: n1
          description: Only the events of this node.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200": {description: "The transitions, oldest first.", content: {application/x-ndjson: {}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/registries:
    get:
      description: Lists the cluster's registries.
      responses:
        "200":
          description: The registries.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Registry"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/registries/{name}:
    delete:
      description: Removes a registry from the cluster.
      parameters:
        - name: name
          in: path
          required: true
          example: none
          description: Registry name.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The registry was removed.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/nodes:
    get:
      description: Lists the nodes.
      responses:
        "200":
          description: The nodes.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/ClusterNode"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/nodes/{node}:
    get:
      description: Returns one node.
      parameters:
        - name: node
          in: path
          required: true
          example: n1
          description: Node name.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200":
          description: The node.
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterNode"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    delete:
      description: Removes a node from the cluster. Its containers keep running.
      parameters:
        - name: node
          in: path
          required: true
          example: n1
          description: Node name.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
        - name: force
          in: query
          example: false
          description: Remove the node even if it is up or has instances.
          schema: {type: boolean}
      responses:
        "200":
          description: The node was removed.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/nodes/{node}/set:
    post:
      description: >-
        Changes the labels, pool or test flag of a node, which need not have connected yet.
      parameters:
        - name: node
          in: path
          required: true
          example: n1
          description: Node name.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/NodePatch"}}}
      responses:
        "200":
          description: The change was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "422": {$ref: "#/components/responses/422"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/nodes/{node}/cordon:
    post:
      description: Excludes a node from new placements. It keeps its instances.
      parameters:
        - name: node
          in: path
          required: true
          example: n1
          description: Node name.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200":
          description: The change was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/nodes/{node}/drain:
    get:
      description: Lists the instances that are still on a draining node. 409 if it is not draining.
      parameters:
        - name: node
          in: path
          required: true
          example: n1
          description: Node name.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200":
          description: The instances, sorted by workload.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/DrainedInstance"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    post:
      description: Cordons a node and moves its replicas to other nodes, until it is uncordoned.
      parameters:
        - name: node
          in: path
          required: true
          example: n1
          description: Node name.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200":
          description: The change was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/nodes/{node}/uncordon:
    post:
      description: Allows new placements on a node again.
      parameters:
        - name: node
          in: path
          required: true
          example: n1
          description: Node name.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200":
          description: The change was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/nodes/{node}/credentials:
    post:
      description: >-
        Creates a user of the cluster store that can access only this node's keys, or replaces that
        user's password.
      parameters:
        - name: node
          in: path
          required: true
          example: n1
          description: Node name.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200":
          description: The credentials.
          content: {application/json: {schema: {$ref: "#/components/schemas/NodeCredentials"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/nodes/{node}/resources:
    get:
      description: >-
        Compares a node's allocation with its assignments, and asks the node for its own check.
      parameters:
        - name: node
          in: path
          required: true
          example: n1
          description: Node name.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200":
          description: The result of the check.
          content: {application/json: {schema: {$ref: "#/components/schemas/ResourceCheck"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/nodes/{node}/resources:fix:
    post:
      description: Checks a node's resources, and has the leader derive its allocation again.
      parameters:
        - name: node
          in: path
          required: true
          example: n1
          description: Node name.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200":
          description: The result of the check before the repair.
          content: {application/json: {schema: {$ref: "#/components/schemas/ResourceCheck"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/pools:
    get:
      description: Lists the pools that have at least one node.
      responses:
        "200":
          description: The pools.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Pool"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/pools/{pool}/resources:
    get:
      description: Checks the resources of each node in a pool.
      parameters:
        - name: pool
          in: path
          required: true
          example: edge
          description: Pool name.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The result for each node.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/ResourceCheck"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/pools/{pool}/resources:fix:
    post:
      description: >-
        Checks the resources of each node in a pool, and has the leader derive their allocation
        again.
      parameters:
        - name: pool
          in: path
          required: true
          example: edge
          description: Pool name.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The result for each node before the repair.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/ResourceCheck"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/export:
    get:
      description: Returns the manifests of all workloads, registries and nodes.
      responses:
        "200":
          description: The manifests.
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterExport"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/confirm:
    post:
      description: Has the nodes accept the cluster store as it is now, after it has lost data.
      responses:
        "200":
          description: The change was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/leave:
    post:
      description: >-
        Turns this node's cluster workloads into local ones. Unlike the other cluster routes it is
        sent to a node, and only after `cluster.store` has been removed from its configuration.
      responses:
        "200":
          description: The node has left the cluster.
          content: {application/json: {schema: {$ref: "#/components/schemas/MessageResponse"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/debug/threads:
    get:
      description: >-
        Returns a stack trace of each of the agent's threads. Requires the `debug` setting.
      responses:
        "200":
          description: The stack traces.
          content: {application/json: {schema: {$ref: "#/components/schemas/ThreadSamples"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/debug/profile:
    get:
      description: Samples the agent's running threads. Requires the `debug` setting.
      parameters:
        - name: seconds
          in: query
          example: 1
          description: How long to sample. Defaults to 30.
          schema: {type: integer, minimum: 1, maximum: 300}
      responses:
        "200":
          description: The CPU profile.
          content: {application/json: {schema: {$ref: "#/components/schemas/ThreadSamples"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
components:
  securitySchemes:
    token:
      type: http
      scheme: bearer
      description: Required on TCP. Optional on the Unix socket.
  responses:
    "400":
      description: The request is malformed.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "401":
      description: The bearer token is missing or unknown.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "403":
      description: >-
        The token or the configuration does not allow this request, or it comes from a web page.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "404":
      description: The resource does not exist.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "408":
      description: The client sent the request too slowly.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "409":
      description: The request conflicts with the current state, or a name is ambiguous.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "413":
      description: The request body exceeds 1 MiB.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "422":
      description: The input is invalid. For manifests, `details` lists all errors.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "429":
      description: Too many requests or tasks are pending. See the Retry-After header.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "431":
      description: The request headers exceed 8 KiB or 64 lines.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "501":
      description: The agent was built without the feature of this route (`NOT_COMPILED_IN`).
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "503":
      description: >-
        The agent is recovering, shutting down or overloaded, or its engine or store is unavailable.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "504":
      description: The agent did not respond in time. The request may still take effect.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
  schemas:
    Workload:
      description: The status of a workload.
      type: object
      additionalProperties: false
      required: [uid, application, name, source, node, image, desiredState, generation, state,
        substate, runtimeState, errorMessage, reason, rollout, result]
      properties:
        uid:
          type: string
          description: Unique ID. A workload that is removed and applied again gets a new one.
        application: {type: string, description: "The application that the workload belongs to."}
        name: {type: string, description: "The workload's name within its application."}
        source:
          type: string
          description: Where the manifest came from, such as `local` or `directory`.
        node: {type: string, description: "Name of the device."}
        engine: {type: string, description: "Name of the container engine."}
        image:
          type: string
          description: >-
            The image of the current container. During an update and after a rollback, this is not
            the image in the manifest.
        imageId: {type: string, description: "ID of the image that the container last ran."}
        desiredState:
          type: string
          enum: [running, stopped, deleted]
          description: The state that the user requested.
        generation: {type: integer, description: "Increases with every change of the manifest."}
        observedGeneration:
          type: integer
          description: The latest generation whose container has started.
        state:
          type: string
          enum: [Pending, Running, Stopping, Stopped, Succeeded, Failed, AgentDisconnected,
            NotScheduled, Unassigned]
          description: >-
            The workload's state; see docs/states.md. The last three occur only in a cluster, and
            their `substate` is `Unknown`.
        substate:
          type: string
          enum: [Initial, WaitingToStart, Starting, StartingFailed, Ok, Stopping, WaitingToStop,
            RequestedAtRuntime, DeleteFailed, ExecFailed, Lost, Unknown]
          description: Refines `state`; see docs/states.md.
        reason:
          type: string
          enum: [NotInspected, Queued, WaitingForDependency, WaitingForDependents,
            WaitingForRemoval, WaitingForHostPort, HostPathUnavailable, VolumeNotFound,
            ForeignContainer, EngineReplaced, WaitingForCatalogItem, CatalogItemFailed,
            WaitingForCluster,
            ImagePullQueued, PullingImage, ImagePullBackOff, ContainerCreating, ContainerStarting,
            StartBackOff, SpecRejected, Running, Unhealthy, Updating, VerifyingRollout, RolledBack,
            Restarting, CrashLoopBackOff, BackoffLimitExceeded, OOMKilled, Completed, Error,
            ContainerLost, Paused, ContainerStatusUnknown, Terminating, Stopped, RemovalFailed,
            EngineError, AgentDisconnected, NotScheduled, Unassigned, WaitingForNode,
            RejectedByNode]
          description: |
            Why the workload is in its state.

            - `NotInspected`: The agent has not inspected the container since it started.
            - `Queued`: The container is about to start, or waits for other starts to finish.
            - `WaitingForDependency`: A dependency is not met; see `dependencies`.
            - `WaitingForDependents`: A stop, removal or update waits for dependent workloads.
            - `WaitingForRemoval`: A previous workload with this name or network is still being removed.
            - `WaitingForCluster`: The workload has `stopAfterDisconnect`, and its node cannot confirm that it is still assigned.
            - `WaitingForHostPort`: Another workload has not released a host port yet.
            - `HostPathUnavailable`: A mount source, device or secret file is missing on the host.
            - `VolumeNotFound`: An external volume does not exist.
            - `ForeignContainer`: The workload's container was created by an agent with a different database.
            - `EngineReplaced`: The engine was replaced and does not have the workload's container.
            - `WaitingForCatalogItem`: A model or knowledge base is not downloaded and mounted yet.
            - `CatalogItemFailed`: A model or knowledge base is not defined, or could not be
              downloaded or mounted.
            - `ImagePullQueued`: The pull waits for other pulls to finish.
            - `PullingImage`: The image is being pulled.
            - `ImagePullBackOff`: The pull failed and will be retried; see `pullError`.
            - `ContainerCreating`: The engine is creating the container.
            - `ContainerStarting`: The engine is starting the container.
            - `StartBackOff`: Another kind of attempt failed and will be retried.
            - `SpecRejected`: The engine rejected the spec repeatedly, and the agent gave up.
            - `Running`: The container is running.
            - `Unhealthy`: The health check fails, or the container was stopped for that.
            - `Updating`: A new container is being prepared for an update or rebuild.
            - `VerifyingRollout`: The new container is running and can still be rolled back.
            - `RolledBack`: The update failed, and the previous generation is running.
            - `Restarting`: The container exited and is restarted without delay.
            - `CrashLoopBackOff`: The container exited and is restarted at `nextAttemptAt`.
            - `BackoffLimitExceeded`: The container is in a crash loop, and the agent gave up.
            - `OOMKilled`: The kernel killed the container because it ran out of memory.
            - `Completed`: The container exited with code 0 and is not restarted.
            - `Error`: The container exited with another code and is not restarted.
            - `ContainerLost`: The container or its process disappeared.
            - `Paused`: The container was paused outside bargee.
            - `ContainerStatusUnknown`: The engine reports a state that bargee does not know.
            - `Terminating`: The container is being stopped or removed.
            - `Stopped`: The workload was stopped on request.
            - `RemovalFailed`: The engine failed to remove the container. The removal is retried.
            - `EngineError`: An engine call that the workload needs keeps failing. It is retried.
            - `AgentDisconnected`: The instance's node is down. The container may still be running.
            - `NotScheduled`: The cluster workload has no placement, or no node fits it.
            - `Unassigned`: The node runs the instance, but the cluster has no record of it.
            - `WaitingForNode`: The instance's node has not applied the latest change yet.
            - `RejectedByNode`: The instance's node rejected the latest generation.
        stateInfo:
          type: string
          description: >-
            Explains the state in a sentence. The wording may change; use `reason` in scripts.
        quiesced:
          type: boolean
          description: True if work is pending for the workload while reconciliation is paused.
        engineUnreachable:
          type: boolean
          description: True if the engine is unreachable, so the state is only the last known one.
        runtimeState:
          type: string
          enum: [QUEUED, PULLING, CREATING, CREATED, STARTING, RUNNING, UPDATING, RESTARTING,
            EXITING, STUCK_IN_RESTART, FAILED, DELETING, STOPPING, STOPPED, UNKNOWN]
          description: The state of the container; see docs/states.md.
        observedAt:
          type: integer
          description: >-
            When the engine last confirmed the state, by reporting a change of the container or by
            listing its containers, which it does at least once a minute. While the engine is
            unreachable, the state is the last known one and this time does not advance. Omitted
            until the container has been inspected.
        rollout: {$ref: "#/components/schemas/Rollout"}
        result: {$ref: "#/components/schemas/DeployResult"}
        oneOff: {type: boolean, description: "True if `bargee run` created the workload."}
        hasHealthCheck:
          type: boolean
          description: >-
            True if the manifest defines a health check. A check in the image does not count.
        health:
          type: string
          description: Omitted if the container has no health check or is not running.
          enum: [starting, healthy, unhealthy]
        pullProgress: {$ref: "#/components/schemas/PullProgress"}
        pullError:
          type: string
          description: >-
            Why the last pull failed. Omitted if it did not fail or the reason is unknown.
          enum: [dns, connect, tls, clockSkew, auth, notFound, rateLimited, diskFull, stalled]
        containerId: {type: string, description: "ID of the current container."}
        pid: {type: integer, description: "Host PID of the container's main process."}
        ipAddress: {type: string, description: "The container's IP address."}
        ports:
          type: array
          items: {type: string}
          description: Published ports, such as `0.0.0.0:8080->80/tcp`.
        createdAt: {type: integer, description: "When the workload was first applied."}
        startedAt: {type: integer, description: "When the container last started."}
        cpuUsage: {type: number, description: "CPU usage in percent of one core."}
        memoryUsage: {type: integer, description: "Memory usage in bytes."}
        cpuLimit: {type: number, description: "The container's CPU limit in cores."}
        memoryLimit: {type: integer, description: "The container's memory limit in bytes."}
        exitCode:
          type: integer
          description: Exit code of the last run. Omitted while the container is running.
        lastExit: {$ref: "#/components/schemas/LastExit"}
        errorMessage:
          type: string
          description: The current error. Always present, and empty if there is none.
        lastError:
          type: string
          description: The most recent error, kept after the workload has recovered.
        lastErrorAt: {type: integer, description: "When `lastError` occurred."}
        restartCount: {type: integer, description: "Number of automatic restarts after an exit."}
        failureCount:
          type: integer
          description: Number of consecutive attempts that did not result in a running container.
        nextAttemptAt:
          type: integer
          description: When the next retry, restart or SIGKILL is due.
        failedUpdate: {$ref: "#/components/schemas/FailedUpdate"}
        rejectedResize: {$ref: "#/components/schemas/RejectedResize"}
        dependencies:
          type: array
          items: {$ref: "#/components/schemas/Dependency"}
          description: The workload's dependencies and their current states.
        labels:
          type: object
          additionalProperties: {type: string}
          description: The labels from the manifest.
        cluster: {$ref: "#/components/schemas/ClusterInstance"}
        manifest:
          type: object
          description: >-
            The applied manifest, with defaults filled in. Omitted for read-only tokens. If the
            source is `managed` or `controlplane`, each environment value is `***`.
    Rollout:
      description: The progress of a workload's desired generation.
      type: object
      additionalProperties: false
      required: [phase, generation]
      properties:
        phase:
          type: string
          enum: [Progressing, Verifying, Complete, RolledBack]
          description: >-
            `Progressing`: no container of this generation has started yet, or a rebuild is in
            progress. A stopped workload stays in this phase until it is started. `Verifying`: the
            new container has started, and is rolled back if it fails within 30 seconds. `Complete`:
            the generation has started and can no longer be rolled back. A first deploy is complete
            as soon as its container starts. `RolledBack`: the update failed; see `failedUpdate`. A
            retry begins again at `Progressing`.
        generation: {type: integer, description: "The generation that `phase` refers to."}
    DeployResult:
      description: >-
        The result of deploying a generation of a workload. It describes the present, so it changes
        again if the workload crashes later, or if a failed update is retried.
      type: object
      additionalProperties: false
      required: [generation, status, reason]
      properties:
        generation:
          type: integer
          description: >-
            The generation that the result is about. If it is higher than the one that a client has
            deployed, that deploy was superseded.
        status:
          type: string
          enum: [Progressing, Succeeded, Failed]
          description: "`Progressing` while a client should keep waiting, then `Succeeded` or `Failed`."
        reason:
          type: string
          enum: [Pending, WaitingForHealth, WaitingForUptime, Verifying, WaitingForNode, Ready,
            Completed, Stopped, RolledBack, ContainerFailed, SpecRejected, CatalogItemFailed,
            DependencyBlocked, Removing, NotScheduled, RejectedByNode]
          description: >-
            Why the deploy has this status; see docs/reference/api.md. Later versions may add reasons.
        message:
          type: string
          description: The cause of a failure, or what the deploy waits for. Omitted after a success.
    RejectedResize:
      description: >-
        The last change of resource limits that the engine rejected since the agent started.
      type: object
      additionalProperties: false
      required: [generation, message]
      properties:
        generation: {type: integer, description: "The generation that had the rejected limits."}
        message: {type: string, description: "The engine's error."}
    Dependency:
      description: One dependency of a workload, with its current state.
      type: object
      additionalProperties: false
      required: [name, condition, met]
      properties:
        name: {type: string, description: "The dependency's `application/name`."}
        condition:
          type: string
          description: The condition that the dependency must meet.
          enum: [running, healthy, succeeded, failed, started]
        met: {type: boolean, description: "True if the dependency meets the condition."}
        awaited:
          type: boolean
          description: True if the workload's start or update is waiting for this dependency.
        state:
          type: string
          description: The dependency's `State(Substate)`. Omitted if that workload does not exist.
        since:
          type: integer
          description: When the agent saw the dependency enter its current state.
        blockedReason:
          type: string
          description: Present if the wait will not end on its own. Says why, and what would end it.
        unsatisfiable:
          type: boolean
          description: True if only a change of a manifest can end the wait.
        nodeDown:
          type: boolean
          description: True if the dependency is on another node of the cluster, and that node is down.
    PullProgress:
      description: The progress of an image pull.
      type: object
      additionalProperties: false
      required: [doneBytes, totalBytes]
      properties:
        doneBytes: {type: integer, description: "Bytes downloaded so far."}
        totalBytes: {type: integer, description: "Total bytes to download, or 0 if not known yet."}
        stalledMs:
          type: integer
          description: >-
            Milliseconds since the pull last made progress. Omitted unless that is unusually long.
    LastExit:
      description: How the container last exited. Kept while the workload runs again.
      type: object
      additionalProperties: false
      required: [message]
      properties:
        code:
          type: integer
          description: The exit code. Omitted if the container or its process disappeared.
        oomKilled: {type: boolean, description: "True if the container ran out of memory."}
        interrupted:
          type: boolean
          description: True after a requested stop, a reboot or an engine restart.
        isLastError:
          type: boolean
          description: True if the workload's `lastError` and `lastErrorAt` refer to this exit.
        message: {type: string, description: "The exit in words, such as `exited with code 1`."}
    FailedUpdate:
      description: The failed update to the current generation. Kept until a retry succeeds.
      type: object
      additionalProperties: false
      required: [generation, message, willRetry]
      properties:
        generation: {type: integer, description: "The generation that failed."}
        message: {type: string, description: "Why the update failed."}
        willRetry:
          type: boolean
          description: >-
            True if the agent retries the update automatically. Otherwise only a rebuild, a deploy
            with `start` or a newer generation causes another attempt.
        output:
          type: array
          items: {type: string}
          description: >-
            The last lines of output from the failed container. Omitted for read-only tokens.
        outputPending:
          type: boolean
          description: True if the output has not been read from the engine yet.
    Accepted:
      description: The response to a request that continues as a background task.
      type: object
      additionalProperties: false
      required: [task, revision]
      properties:
        task: {type: integer, description: "Task ID; see `/v1/tasks/{task}`."}
        revision:
          type: integer
          description: >-
            Revision of the desired state. Every later read reflects at least this revision.
    Task:
      description: A workload action or image pull that runs in the background.
      type: object
      additionalProperties: false
      required: [id, action, key, state]
      properties:
        id: {type: integer, description: "Task ID. IDs are reused after the agent restarts."}
        action:
          type: string
          enum: [start, stop, restart, rebuild, kill, rm, pull]
          description: What the task does.
        uid: {type: string, description: "The workload's UID. Omitted for an image pull."}
        key:
          type: string
          description: >-
            The workload's `application/name`, the image reference, `model/NAME` or
            `knowledge/NAME`.
        state:
          type: string
          description: The task's state. It is `superseded` if a later request replaced it.
          enum: [pending, running, done, failed, superseded]
        blocked:
          type: boolean
          description: >-
            True if the task waits because reconciliation is paused, or for the workloads in
            `blockedBy`.
        blockedBy:
          type: array
          items: {type: string}
          description: The dependent workloads that block a removal, as `application/name`. At most 50 are listed.
        message:
          type: string
          description: >-
            Why the task failed, is blocked or was superseded, or a note about its result.
        pullProgress: {$ref: "#/components/schemas/PullProgress"}
        pullError:
          type: string
          description: Why the pull failed, if the reason is known.
          enum: [dns, connect, tls, clockSkew, auth, notFound, rateLimited, diskFull, stalled]
    ApplyBody:
      description: The manifests to apply.
      type: object
      additionalProperties: false
      required: [files]
      properties:
        files:
          type: array
          items: {$ref: "#/components/schemas/ApplyFile"}
          description: The manifest files.
    ApplyFile:
      description: One manifest file.
      type: object
      additionalProperties: false
      required: [name, text]
      properties:
        name: {type: string, description: "File name to use in error messages."}
        text: {type: string, description: "The file's contents, in YAML or JSON."}
    Applied:
      description: The changes that applying manifests made, or would make in a dry run.
      type: object
      additionalProperties: false
      required: [revision, items]
      properties:
        revision:
          type: integer
          description: >-
            Revision of the desired state. Every later read reflects at least this revision.
        items:
          type: array
          items: {$ref: "#/components/schemas/AppliedWorkload"}
          description: The result for each workload, in the order of the manifests.
        registries:
          type: array
          items: {$ref: "#/components/schemas/AppliedRegistry"}
          description: The result for each registry.
        models:
          type: array
          items: {$ref: "#/components/schemas/AppliedRegistry"}
          description: The result for each model.
        knowledge:
          type: array
          items: {$ref: "#/components/schemas/AppliedRegistry"}
          description: The result for each knowledge base.
        nodes:
          type: array
          items: {$ref: "#/components/schemas/AppliedRegistry"}
          description: The result for each node of a cluster.
        warnings:
          type: array
          items: {type: string}
          description: Warnings about settings that were accepted but may be unintended.
    AppliedRegistry:
      description: The change to one registry, catalog item or node.
      type: object
      additionalProperties: false
      required: [name, change]
      properties:
        name: {type: string, description: "Name of the registry, catalog item or node."}
        change:
          type: string
          description: The kind of change. `started` means that a failed download is retried.
          enum: [created, updated, unchanged, started]
    CatalogItem:
      description: The declaration and download state of a model or a knowledge base.
      type: object
      additionalProperties: false
      required: [kind, name, source, registry, repo, state, usedBy]
      properties:
        kind: {type: string, enum: [model, knowledge], description: "The kind of catalog item."}
        name: {type: string, description: "Name, unique within the kind."}
        source:
          type: string
          description: Where the manifest came from, `local`, `directory` or `managed`.
        registry: {type: string, description: "Name of the registry."}
        repo: {type: string, description: "Repository in the registry."}
        revision: {type: string, description: "The tag, branch, commit or digest in the manifest."}
        files:
          type: array
          items: {type: string}
          description: The paths and patterns that select the files to download.
        format: {type: string, description: "The file format that the manifest names."}
        state:
          type: string
          enum: [Pending, Pulling, Ready, Failed]
          description: The state of the latest download.
        refreshing:
          type: boolean
          description: >-
            True if the state is not `Ready` only because a pull looks for newer files. Workloads
            use the files of the last successful download in the meantime.
        reason:
          type: string
          description: Why the download failed.
          enum:
            [dns, connect, tls, clockSkew, auth, notFound, rateLimited, diskFull, stalled,
             digestMismatch, unsafePath, invalidContent, unknownRegistry, other]
        message: {type: string, description: "The explanation of why the download failed."}
        needsFix:
          type: boolean
          description: >-
            True if the download failed because of the manifest, the credentials or the registry's
            content, so that waiting for a retry is pointless.
        nextAttemptAt:
          type: integer
          description: When the failed download is retried. Omitted if it is not retried.
        pullProgress: {$ref: "#/components/schemas/PullProgress"}
        digest: {type: string, description: "Identifies the files of the last successful download."}
        resolvedRevision:
          type: string
          description: The OCI manifest digest or Hugging Face commit of those files.
        revisionFloating:
          type: boolean
          description: True if the revision is a tag or a branch, which can later move.
        size: {type: integer, description: "Size in bytes of the last successful download."}
        usedBy:
          type: array
          items: {type: string}
          description: The workloads that mount the catalog item, as `application/name`.
    Registry:
      description: A configured image registry. Its credentials are never returned.
      type: object
      additionalProperties: false
      required: [name, type, host, source]
      properties:
        name: {type: string, description: "Registry name."}
        type: {type: string, description: "`oci`, or `hf` for Hugging Face."}
        host:
          type: string
          description: The registry host, as it appears at the start of image references.
        source:
          type: string
          description: Where the manifest came from, such as `local` or `directory`.
        lastPull:
          type: string
          description: >-
            Result of the last pull: `ok`, `failed`, or one of the `pullError` values. Omitted if
            nothing was pulled since the agent started or the registry was changed.
        since: {type: integer, description: "The time since which all pulls have had this result."}
    AppliedWorkload:
      description: >-
        The change to one workload. `failedUpdate` is set if the workload already had this manifest,
        but the update to it failed and was rolled back.
      type: object
      additionalProperties: false
      required: [key, uid, generation, change]
      properties:
        key: {type: string, description: "The workload's `application/name`."}
        uid: {type: string, description: "The workload's UID."}
        generation: {type: integer, description: "The workload's generation after the change."}
        change:
          type: string
          description: >-
            The kind of change. `replaced` needs a new container, and `updated` keeps the existing
            one.
          enum: [created, replaced, updated, unchanged, started, removed]
        fields:
          type: array
          items: {$ref: "#/components/schemas/FieldChange"}
          description: In a dry run, the manifest fields of an existing workload that would change.
        failedUpdate: {$ref: "#/components/schemas/FailedUpdate"}
        restoredGeneration:
          type: integer
          description: After a rollback, the generation whose manifest was applied again.
    FieldChange:
      description: >-
        One field that differs between two manifests of a workload. Environment values, the content
        of config files, and the options of log, volume and network drivers are `***`.
      type: object
      additionalProperties: false
      required: [path, newContainer]
      properties:
        path: {type: string, description: "The field's path, such as `spec.resources.memory`."}
        old: {description: "The value in the older manifest. Omitted if the field was not set."}
        new: {description: "The value in the newer manifest. Omitted if the field is not set."}
        newContainer:
          type: boolean
          description: True if the container must be replaced for the change to take effect.
    HistoryEntry:
      description: One generation of a workload's manifest.
      type: object
      additionalProperties: false
      required: [generation, image, current, running, failed]
      properties:
        generation: {type: integer, description: "The generation that had this manifest."}
        appliedAt:
          type: integer
          description: When the manifest was applied, on the device's clock. Omitted if unknown.
        image: {type: string, description: "The image reference in the manifest."}
        current: {type: boolean, description: "True for the workload's desired generation."}
        running: {type: boolean, description: "True if the container runs with this manifest."}
        failed:
          type: boolean
          description: >-
            True if the update to this generation was rolled back, or the engine rejected its
            resource limits.
        fields:
          type: array
          items: {$ref: "#/components/schemas/FieldChange"}
          description: The changes since the previous entry. Omitted for read-only tokens.
        manifest:
          type: object
          description: >-
            The manifest, with defaults filled in. Omitted for read-only tokens. If the source is
            `managed` or `controlplane`, each environment value is `***`.
    ManifestError:
      description: A validation error in a manifest.
      type: object
      additionalProperties: false
      required: [file, message]
      properties:
        file: {type: string, description: "The file name given by the client."}
        line:
          type: integer
          description: Line number, starting at 1. Omitted if the error concerns the whole file.
        field:
          type: string
          description: >-
            Path of the field, such as `spec.ports[1]`. Omitted if the error concerns the whole
            document.
        message:
          type: string
          description: Describes the invalid value and what is allowed instead.
        conflictFile:
          type: string
          description: If a name, port or network is defined twice, the file of the earlier definition.
        conflictLine:
          type: integer
          description: The line of the earlier definition in `conflictFile`.
    Transition:
      description: "A change of a workload's state or health: one line of `/v1/events`."
      type: object
      additionalProperties: false
      required: [seq, at, uptimeMs, bootId, reason, uid, key, generation, to]
      properties:
        seq:
          type: integer
          description: >-
            Sequence number. Increases over the life of the store, with a gap after a crash. Pass it
            as `since` to resume after this event.
        at: {type: integer, description: "When the transition happened."}
        uptimeMs:
          type: integer
          description: >-
            Milliseconds since the device booted. Unaffected by changes to the wall clock.
        bootId: {type: string, description: "ID of the boot during which the transition happened."}
        reason:
          type: string
          description: What caused the transition.
          enum: [agentStart, agentStop, specChanged, request, dependency, exit, health, timer,
            engine, report, heartbeat, rollout]
        uid: {type: string, description: "The workload's UID or, in a cluster, the instance's ID."}
        key:
          type: string
          description: The workload's `application/name`. Empty if a node went `Up` or `Down`.
        generation: {type: integer, description: "The workload's desired generation at the time."}
        from:
          type: string
          description: The previous `State(Substate)`. Omitted for a new workload.
        to:
          type: string
          description: The new `State(Substate)`, or `Removed`. For a rollout, its new phase.
        health:
          type: string
          description: >-
            Health after the transition. Omitted if the container has no health check or is not
            running.
          enum: [starting, healthy, unhealthy]
        message: {type: string, description: "Explains the new state in a sentence."}
        containerId:
          type: string
          description: ID of the container that the transition concerns.
        node: {type: string, description: "The instance's node. Only in a cluster's events."}
    Status:
      description: The status of the agent.
      type: object
      additionalProperties: false
      required: [node, storeId, version, ready, health, revision, engine, eventStream, counts,
        queue, journal]
      properties:
        node: {type: string, description: "Name of the device."}
        storeId: {type: string, description: "Unique ID of the agent's store."}
        version: {type: string, description: "Version of bargee."}
        ready: {type: boolean, description: "True if `/health/ready` succeeds."}
        health:
          type: string
          enum: [ok, starting, degraded]
          description: >-
            `degraded` if there are `problems`, otherwise `starting` until the agent is ready.
        problems:
          type: array
          items: {$ref: "#/components/schemas/Problem"}
          description: Why `health` is `degraded`.
        revision: {type: integer, description: "Number of changes to the desired state so far."}
        engine: {$ref: "#/components/schemas/Engine"}
        eventStream:
          type: string
          description: State of the engine's event stream.
          enum: [up, down]
        counts:
          type: object
          additionalProperties: {type: integer}
          description: Number of workloads in each `state`.
        deploying:
          type: object
          additionalProperties: {type: integer}
          description: >-
            Number of workloads per application whose desired generation has not started yet, plus
            unfinished one-off runs.
        queue: {$ref: "#/components/schemas/TaskQueue"}
        journal: {$ref: "#/components/schemas/JournalCounts"}
        quiesced: {$ref: "#/components/schemas/QuiescePeriod"}
        recovering:
          type: string
          description: >-
            Progress of the journal replay, such as `3 of 12`. Omitted once the agent accepts
            changes.
        registries:
          type: array
          items: {$ref: "#/components/schemas/Registry"}
          description: The configured registries.
        manifests: {$ref: "#/components/schemas/ManifestsDirectory"}
        cluster: {$ref: "#/components/schemas/ClusterMembership"}
        controller: {$ref: "#/components/schemas/ControllerStatus"}
        conditions:
          type: array
          items: {$ref: "#/components/schemas/Condition"}
          description: Problems and notices that need the operator's attention.
    ControllerStatus:
      description: The node's ioFog Controller. Omitted unless the node is provisioned.
      type: object
      additionalProperties: false
      required: [state]
      properties:
        url:
          type: string
          description: Omitted if the node's identity file is damaged, or with `NotCompiledIn`.
        agentId: {type: string, description: "The ID under which the Controller knows the node."}
        state:
          type: string
          description: The outcome of the latest requests to the Controller.
          enum: [connecting, connected, failed]
        reason:
          type: string
          description: >-
            Why the connection failed. `Tls`: the Controller's certificate is not trusted.
            `ClockSkew`: by the device's clock, that certificate is not valid yet. `Unauthorized`:
            the node's credential is rejected or damaged. `NotCompiledIn`: the agent was built
            without the `iofog` feature.
          enum: [Unreachable, Tls, ClockSkew, Unauthorized, BadResponse, NotCompiledIn]
        message: {type: string, description: "A description of the failure."}
        rejected:
          type: array
          items: {$ref: "#/components/schemas/RejectedMicroservice"}
          description: The microservices that the node cannot run as they are defined.
    RejectedMicroservice:
      description: A microservice of the ioFog Controller that the node cannot run.
      type: object
      additionalProperties: false
      required: [id, name, message]
      properties:
        id: {type: string, description: "The microservice's UUID."}
        name: {type: string, description: "The microservice's name in the Controller."}
        message: {type: string, description: "Why the node rejected the microservice."}
    ProvisionBody:
      description: The ioFog Controller to provision the node with.
      type: object
      additionalProperties: false
      required: [url, key]
      properties:
        url: {type: string, description: "The Controller's URL, with or without `/api/v3`."}
        key: {type: string, description: "The one-time provisioning key."}
        ca: {type: string, description: "Additional CA certificates to trust, in PEM format."}
        allowHttp: {type: boolean, description: "Allow plain HTTP to a host other than loopback."}
    ControllerFailure:
      description: The details of an error that a request to the ioFog Controller caused.
      type: object
      additionalProperties: false
      required: [reason]
      properties:
        reason:
          type: string
          description: As in `ControllerStatus`. `Unauthorized` means that the key is invalid.
          enum: [Unreachable, Tls, ClockSkew, Unauthorized, BadResponse]
    QuiescePeriod:
      description: The period for which reconciliation is paused.
      type: object
      additionalProperties: false
      required: [since, until]
      properties:
        since: {type: integer, description: "When the pause began."}
        until: {type: integer, description: "When reconciliation resumes automatically."}
    Problem:
      description: One reason why the agent's health is `degraded`.
      type: object
      additionalProperties: false
      required: [type, message]
      properties:
        type:
          type: string
          enum: [EngineUnreachable, CoordinatorUnavailable, JournalFailing, AlertsFailing, Condition,
            WorkloadFailing, WorkloadUnhealthy, WorkloadRolledBack]
          description: The kind of problem; see docs/states.md.
        subject:
          type: string
          description: The workload's `application/name`, or the type of the condition.
        message: {type: string, description: "Describes the problem."}
    Engine:
      description: The container engine, as of its last response.
      type: object
      additionalProperties: false
      required: [up]
      properties:
        name: {type: string, description: "`docker`, `podman` or `containerd`."}
        version: {type: string, description: "The engine's version."}
        apiVersion: {type: string, description: "The API version negotiated with the engine."}
        capabilities:
          type: array
          items: {type: string}
          description: >-
            How the engine differs from a default Docker. `liveRestore`: containers survive a
            restart of the engine. `recreateOnRestart`: an exited container cannot be started again,
            so the agent recreates it. `agentProbes`: the agent runs the health checks.
        up: {type: boolean, description: "True if the engine is reachable."}
        connecting:
          type: boolean
          description: True from the agent's start until the engine first responds or fails to.
        error: {type: string, description: "Why the engine is unreachable."}
    ManifestsDirectory:
      description: The manifests directory, as of its last scan.
      type: object
      additionalProperties: false
      required: [directory, files]
      properties:
        directory: {type: string, description: "The directory's path."}
        files: {type: integer, description: "Number of manifest files."}
        changing:
          type: integer
          description: Number of manifest files that are still being written or have just changed.
        ignored:
          type: array
          items: {type: string}
          description: The first few entries that were ignored because they are not manifests.
        ignoredCount: {type: integer, description: "Total number of ignored entries."}
    TaskQueue:
      description: The size and capacity of the task queue.
      type: object
      additionalProperties: false
      required: [tasks, limit]
      properties:
        tasks: {type: integer, description: "Number of unfinished tasks."}
        limit:
          type: integer
          description: Maximum number of unfinished tasks. Further requests get status 429.
    JournalCounts:
      description: The number of entries in the journal.
      type: object
      additionalProperties: false
      required: [entries, failing]
      properties:
        entries: {type: integer, description: "Total number of entries."}
        failing:
          type: integer
          description: Number of entries that failed to replay or cannot be parsed.
    RecoveryProgress:
      description: >-
        Progress of the journal replay. Sent as the details of a 503 response during recovery.
      type: object
      additionalProperties: false
      required: [done, total]
      properties:
        done: {type: integer, description: "Number of entries replayed so far."}
        total: {type: integer, description: "Total number of entries to replay."}
    JournalEntry:
      description: The record of an engine operation that the agent was about to perform.
      type: object
      additionalProperties: false
      required: [key, seq, type, at, attempts, claimed]
      properties:
        key:
          type: string
          description: "The entry's key in the store: `/wal/<node>/<seq in 20 digits>`."
        seq: {type: integer, description: "Sequence number. Never reused."}
        type:
          type: string
          description: >-
            `create-workload`, `replace-workload`, or an unrecognized value exactly as stored.
        direction:
          type: string
          description: "`create` or `remove`, for a `create-workload` entry."
        uid:
          type: string
          description: The workload's UID. Omitted if the entry cannot be parsed.
        workload:
          type: string
          description: The workload's `application/name`. Omitted if the workload no longer exists.
        containerName:
          type: string
          description: Name of the container that replaying the entry may remove.
        replacementName:
          type: string
          description: Name of the new container, for a `replace-workload` entry.
        at: {type: integer, description: "When the entry was written."}
        attempts: {type: integer, description: "Number of replay attempts so far."}
        error: {type: string, description: "Why the last attempt failed."}
        claimed:
          type: boolean
          description: >-
            True if the current agent process wrote or claimed the entry, which means that its
            operation is in progress or being retried.
        text:
          type: string
          description: The raw text of an entry that cannot be parsed. Omitted in lists.
    MessageResponse:
      description: The response to a request that has been completed.
      type: object
      additionalProperties: false
      required: [message]
      properties:
        message: {type: string, description: "Describes the result in a sentence."}
    Condition:
      description: A node-level problem or notice that needs the operator's attention.
      type: object
      additionalProperties: false
      required: [type, message, since]
      properties:
        type:
          type: string
          enum: [StoreWriteFailed, ForeignContainers, StoreNotice, EventStreamDegraded,
            ManifestSyncSuspended, ManifestsRejected, EngineReplaced, EngineMigrationPending,
            OldEngineCleanupPending, InsufficientCpu, DiskPressure, ImageGcFailed,
            EngineRestartRequired, ClusterStoreUnavailable, ClusterStoreChanged, NodeNameInUse,
            ControllerUnavailable, ControllerUnauthorized, MicroservicesRejected, Draining]
          description: The kind of condition.
        since: {type: integer, description: "When the condition began."}
        message: {type: string, description: "Describes the condition and what to do about it."}
    Token:
      description: A newly generated API token. It is returned only once.
      type: object
      additionalProperties: false
      required: [token]
      properties:
        token: {type: string, description: "The bearer token."}
    LoginCode:
      description: A code that logs one browser in to the dashboard, within five minutes.
      type: object
      additionalProperties: false
      required: [code]
      properties:
        code: {type: string, description: "The secret for the URL `/ui/#code=...`."}
    Version:
      description: The version of the agent.
      type: object
      additionalProperties: false
      required: [version]
      properties:
        version: {type: string, description: "Version of bargee."}
    HealthResponse:
      description: The response of `/health/live` and `/health/ready`.
      type: object
      additionalProperties: false
      required: [ok]
      properties:
        ok: {type: boolean, description: "True if the check passed."}
        reason: {type: string, description: "Why the check failed."}
    ErrorBody:
      description: The body of every error response.
      type: object
      additionalProperties: false
      required: [error]
      properties:
        error: {$ref: "#/components/schemas/ErrorDetail"}
    ErrorDetail:
      description: The code, message and details of an error.
      type: object
      additionalProperties: false
      required: [code, message]
      properties:
        code: {type: string, description: "Machine-readable error code, such as `NOT_FOUND`."}
        message: {type: string, description: "Human-readable error message."}
        details:
          description: >-
            All validation errors of the manifests, all workloads that match an ambiguous name, the
            progress of the recovery, or why a request to the ioFog Controller failed.
          anyOf:
            - {type: array, items: {$ref: "#/components/schemas/ManifestError"}}
            - {type: array, items: {$ref: "#/components/schemas/NameMatch"}}
            - {$ref: "#/components/schemas/RecoveryProgress"}
            - {$ref: "#/components/schemas/ControllerFailure"}
    NameMatch:
      description: A workload that matches an ambiguous name.
      type: object
      additionalProperties: false
      required: [uid, key]
      properties:
        uid: {type: string, description: "The workload's UID."}
        key: {type: string, description: "The workload's `application/name`."}
        node: {type: string, description: "The node of one instance of a cluster workload."}
    ThreadSamples:
      description: A thread dump or CPU profile of the agent.
      type: object
      additionalProperties: false
      required: [rounds, items]
      properties:
        rounds: {type: integer, description: "Number of times that the threads were sampled."}
        items:
          type: array
          items: {$ref: "#/components/schemas/StackSample"}
          description: The distinct stack traces.
    StackSample:
      description: One stack trace that was observed on one thread.
      type: object
      additionalProperties: false
      required: [thread, samples, frames]
      properties:
        thread: {type: string, description: "Thread name."}
        state:
          type: string
          description: >-
            Kernel thread state: `R` (running), `S` (sleeping) or `D` (waiting for disk). Omitted in
            a profile.
        cpuMs:
          type: integer
          description: CPU time used by the thread so far, in milliseconds. Omitted in a profile.
        samples:
          type: integer
          description: Number of samples in which the thread had this stack.
        frames:
          type: array
          items: {type: integer}
          description: Stack frames as addresses in the executable, innermost first.
    ExecBody:
      description: A command to run in a container.
      type: object
      additionalProperties: false
      required: [command]
      properties:
        command: {type: array, items: {type: string}, description: "The program and its arguments."}
        user: {type: string, description: "The `USER[:GROUP]` to run as, by name or ID."}
        env:
          type: object
          additionalProperties: {type: string}
          description: Environment variables that are added to the container's, or replace them.
        workingDir: {type: string, description: "The absolute path of the working directory."}
        stdin: {type: boolean, description: "Attach the command's standard input."}
        tty: {type: boolean, description: "Allocate a terminal for the command."}
        cols:
          type: integer
          minimum: 0
          maximum: 65535
          description: Terminal width in columns. Defaults to 80.
        rows:
          type: integer
          minimum: 0
          maximum: 65535
          description: Terminal height in rows. Defaults to 24.
    ExecControl:
      description: "A control message from an exec client: a terminal resize or the end of input."
      type: object
      additionalProperties: false
      properties:
        cols:
          type: integer
          minimum: 0
          maximum: 65535
          description: New terminal width in columns.
        rows:
          type: integer
          minimum: 0
          maximum: 65535
          description: New terminal height in rows.
        eof: {type: boolean, description: "Close the command's standard input."}
    ExecResult:
      description: The result of an exec command.
      type: object
      additionalProperties: false
      properties:
        exitCode:
          type: integer
          description: >-
            The exit code, following shell conventions: 126 if the command is not executable, 127 if
            it was not found, and 128 or more if a signal killed it. Omitted if unknown.
        error: {type: string, description: "Why the exit code is unknown."}
    ExecSession:
      description: An exec session in progress.
      type: object
      additionalProperties: false
      required: [id, command, tty, client, startedAt]
      properties:
        id: {type: integer, description: "Session ID, unique until the agent restarts."}
        command: {type: array, items: {type: string}, description: "The program and its arguments."}
        tty: {type: boolean, description: "True if the command has a terminal."}
        client:
          type: string
          description: >-
            Address of the client that started the session, or `socket` for the Unix socket.
        startedAt: {type: integer, description: "When the session started."}
    NodeResources:
      description: The device's CPU and memory capacity, and how workloads use it.
      type: object
      additionalProperties: false
      required: [cpus, memory, used, workloads, differences, fixed]
      properties:
        cpus: {type: integer, description: "Number of CPUs."}
        memory: {type: integer, description: "Total memory that workloads may reserve, in bytes."}
        used: {$ref: "#/components/schemas/NodeUsage"}
        workloads:
          type: array
          items: {$ref: "#/components/schemas/NodeWorkload"}
          description: The workloads that have limits or reservations.
        differences:
          type: array
          items: {type: string}
          description: >-
            One message for each container limit that differs from its expected value, and for each
            damaged row in the store.
        fixed:
          type: boolean
          description: True if the request asked the agent to fix the differences.
    NodeUsage:
      description: Limits and reservations, summed over all workloads.
      type: object
      additionalProperties: false
      required: [memoryReservation, memory, cpus, boundCpus]
      properties:
        memoryReservation: {type: integer, description: "Total reserved memory, in bytes."}
        memory:
          type: integer
          description: Sum of the memory limits in bytes, excluding workloads without a limit.
        cpus:
          type: number
          description: Sum of the CPU limits, excluding workloads without a limit.
        boundCpus:
          type: number
          description: Number of CPUs that workloads with `cpuBind` use exclusively.
    NodeWorkload:
      description: The limits and reservations of one workload.
      type: object
      additionalProperties: false
      required: [name, bound]
      properties:
        name: {type: string, description: "The workload's `application/name`."}
        memoryReservation: {type: integer, description: "Reserved memory, in bytes."}
        memory: {type: integer, description: "Memory limit, in bytes."}
        cpus: {type: number, description: "CPU limit, as a number of CPUs."}
        cpuset:
          type: string
          description: The CPUs on which the workload may run, such as `0-1,3`.
        bound:
          type: boolean
          description: True if the workload has exclusive use of its CPUs (`cpuBind`).
    OutputEvent:
      description: >-
        A message from the agent in a workload's output stream. The last one has the exit code or
        explains why there is none.
      type: object
      additionalProperties: false
      properties:
        containerId:
          type: string
          description: >-
            Announces that this container's output follows, from its beginning. Sent again after the
            connection to the engine breaks or the container restarts.
        stateInfo: {type: string, description: "Why the workload is not running yet."}
        gap:
          type: boolean
          description: >-
            True if lines may be missing here because the log was rotated before they were read.
        exitCode:
          type: integer
          description: >-
            The exit code, once the run has finished. 124 means that it timed out. 125 to 127 mean
            that it could not start: 126 if the command is not executable, 127 if it was not found.
        error:
          type: string
          description: More information about how the run ended, or why it has no exit code.
    Image:
      description: An image on the device.
      type: object
      additionalProperties: false
      required: [id, tags, size, usedBy]
      properties:
        id: {type: string, description: "The image ID assigned by the engine."}
        tags:
          type: array
          items: {type: string}
          description: The image's tags, or its digest references if it has no tags.
        size:
          type: integer
          description: Size in bytes, including layers shared with other images.
        createdAt: {type: integer, description: "When the image was built."}
        usedBy:
          type: array
          items: {type: string}
          description: Workloads as `application/name`, and other containers as `container NAME`.
    PrunedImages:
      description: The result of pruning unused images.
      type: object
      additionalProperties: false
      required: [items]
      properties:
        items:
          type: array
          items: {$ref: "#/components/schemas/Image"}
          description: The images that were removed, or would be in a dry run.
        failed:
          type: array
          items: {type: string}
          description: One error message for each image that could not be removed.
    Volume:
      description: A named volume, or a volume that an image declares with `VOLUME`.
      type: object
      additionalProperties: false
      required: [application, name, engineName, usedBy]
      properties:
        application: {type: string, description: "The application that owns the volume. Empty for a volume that is mounted by `engineName`."}
        name: {type: string, description: "The volume's name in manifests, or a generated name."}
        engineName: {type: string, description: "The volume's name in the container engine."}
        workload: {type: string, description: "The workload that an anonymous volume was created for."}
        path: {type: string, description: "The `VOLUME` path that an anonymous volume was created for."}
        size:
          type: integer
          description: Disk usage in bytes. Omitted if the volume has too many files to measure.
        usedBy:
          type: array
          items: {type: string}
          description: Workloads as `application/name`, and other containers as `container NAME`.
        unmanagedContainers:
          type: array
          items: {type: string}
          description: The names of the containers that use the volume and belong to no workload.
    ClusterMembership:
      description: An agent's roles in its cluster, and its connection to the cluster store.
      type: object
      additionalProperties: false
      required: [roles, store, identifier, connected]
      properties:
        roles:
          type: array
          items: {type: string, enum: [node, coordinator]}
          description: >-
            The agent's roles. An agent without the `node` role has no engine and no workloads.
        store: {type: string, description: "The URL of the cluster store, without credentials."}
        identifier:
          type: string
          description: The SHA-256 of the store settings, which cluster containers carry as a label.
        connected:
          type: boolean
          description: Whether each of the agent's roles is connected to the cluster store.
        error: {type: string, description: "Why the agent is not connected to the cluster store."}
        leader:
          type: boolean
          description: Whether the agent is the coordinator that currently leads the cluster.
    ClusterInfo:
      description: The state of a cluster, as one coordinator sees it.
      type: object
      additionalProperties: false
      required: [id, identifier, store, coordinators, revision, nodes, nodesUp, workloads, inFlight,
        journalEntries]
      properties:
        id:
          type: string
          description: The cluster's random ID, which changes if the cluster store is wiped.
        identifier:
          type: string
          description: The SHA-256 of the store settings, which cluster containers carry as a label.
        store: {type: string, description: "The URL of the cluster store, without credentials."}
        leader:
          type: string
          description: The address of the leader. Omitted while there is none.
        coordinators:
          type: array
          items: {type: string}
          description: The addresses of the registered coordinators.
        revision:
          type: integer
          description: Number of committed changes to the cluster's desired state.
        nodes: {type: integer, description: "Number of nodes."}
        nodesUp: {type: integer, description: "Number of nodes that are up."}
        workloads:
          type: integer
          description: Number of workloads. A workload with several instances counts once.
        inFlight:
          type: integer
          description: Number of objects that large applies are currently writing.
        journalEntries:
          type: integer
          description: Number of entries in the journals of all coordinators.
        conditions:
          type: array
          items: {$ref: "#/components/schemas/ClusterCondition"}
          description: Problems of the cluster and of its nodes that need the operator's attention.
    ClusterCondition:
      description: A problem of a cluster or of one of its nodes.
      type: object
      additionalProperties: false
      required: [type, message]
      properties:
        type:
          type: string
          description: Machine-readable name of the condition, such as `DiskPressure`.
        message: {type: string, description: "Human-readable description of the condition."}
        node:
          type: string
          description: The node that has the condition. Omitted if it concerns the whole cluster.
    ClusterInstance:
      description: >-
        The fields that an instance of a cluster workload has in addition to those of a local
        workload.
      type: object
      additionalProperties: false
      properties:
        id:
          type: string
          description: The instance's unique ID. Omitted if the workload is not assigned to a node.
        placement:
          type: string
          description: >-
            The workload's placement, such as `node gateway-7` or `selector site=oslo`. Omitted if
            the workload has none.
        pending:
          type: boolean
          description: >-
            True until the node has reported that it applied the latest generation and the latest
            start, stop, restart, rebuild or removal. Until then the state describes the time before
            them.
        nodeOffline:
          type: boolean
          description: True if the instance's node has no heartbeat, so it cannot apply a change.
        nodeNeverConnected:
          type: boolean
          description: True if the instance's node has never connected to the cluster store.
        needsConfirm:
          type: boolean
          description: >-
            True if the instance's node ignores changes until `bargee cluster confirm`, because the
            cluster store has lost data.
        rejection:
          type: string
          description: Why the node rejected the workload's latest generation.
    ClusterRollout:
      description: >-
        The progress of a cluster workload's latest generation across its nodes. Each node counts in
        exactly one of `updated`, `updating`, `failed`, `waiting` and `unreachable`.
      type: object
      additionalProperties: false
      required: [key, uid, generation, phase, total, updated, updating, failed, waiting, unreachable]
      properties:
        key: {type: string, description: "The workload's `application/name`."}
        uid: {type: string, description: "The workload's UID."}
        generation: {type: integer, description: "The workload's latest generation."}
        stableGeneration:
          type: integer
          description: The last generation whose rollout completed. Omitted if there is none.
        failedGeneration:
          type: integer
          description: >-
            In an automatic rollback, the generation that failed. `generation` then has the earlier
            manifest.
        phase:
          type: string
          description: "`RollingBack` and `RolledBack` occur only with `onFailure: rollback`."
          enum: [Progressing, Paused, RollingBack, RolledBack, Complete]
        reason:
          type: string
          description: >-
            Why the rollout was paused or rolled back, or cannot advance. Otherwise `NotScheduled`,
            in any phase, if no node fits the workload or one of its replicas.
          enum: [PausedByOperator, NodeFailed, DeadlineExceeded, NodesUnreachable, NodesRemoved,
            WaitingForNodes, WaitingForStart, NotScheduled]
        message: {type: string, description: "Describes the phase and the reason in a sentence."}
        canResume:
          type: boolean
          description: >-
            Whether the rollout is paused and the cluster would accept a request to resume it.
            Omitted if false.
        batch:
          type: integer
          description: The number of the current batch, starting at 1. Omitted if there is none.
        progressDeadlineMs:
          type: integer
          description: How long a batch may take before the rollout fails, in milliseconds.
        total: {type: integer, description: "Nodes that have an instance of the workload."}
        updated: {type: integer, description: "Nodes that have completed the update."}
        updating: {type: integer, description: "Nodes that are updating."}
        failed: {type: integer, description: "Nodes on which the update failed."}
        waiting: {type: integer, description: "Nodes that wait for a later batch."}
        unreachable: {type: integer, description: "Nodes that cannot be updated now."}
        ready:
          type: integer
          description: >-
            Nodes whose instance has `generation` and is running and healthy, has succeeded or is
            stopped. A node is ready before it has completed the update.
        failures:
          type: array
          description: The first few nodes on which the update failed.
          items: {$ref: "#/components/schemas/RolloutFailure"}
        unreachableNodes:
          type: array
          description: The names of the first few unreachable nodes.
          items: {type: string}
        instances:
          type: array
          description: The instances that `instances=N` asked for, without their manifests.
          items: {$ref: "#/components/schemas/Workload"}
    RolloutFailure:
      description: A node on which the update of a cluster workload failed.
      type: object
      additionalProperties: false
      required: [node, message]
      properties:
        node: {type: string, description: "The node's name."}
        message: {type: string, description: "Why the update failed on the node."}
    ClusterAccepted:
      description: >-
        The response when an action on a cluster workload has been stored. The nodes carry it out
        later.
      type: object
      additionalProperties: false
      required: [key, uid, revision]
      properties:
        key: {type: string, description: "The workload's `application/name`."}
        uid:
          type: string
          description: The workload's UID in the cluster, as the list of workloads shows it.
        revision:
          type: integer
          description: >-
            The revision of the cluster's desired state that includes the action. Every later read
            from the same coordinator reflects at least this revision.
    DrainedInstance:
      description: An instance that is still on a draining node.
      type: object
      additionalProperties: false
      required: [key, phase, message]
      properties:
        key: {type: string, description: "The workload's `application/name`."}
        phase:
          type: string
          enum: [Moving, Blocked, Staying]
          description: Whether the instance is leaving the node.
        message: {type: string, description: "Why the instance is still on the node."}
    ClusterNode:
      description: >-
        A node of a cluster. The node itself reports its version, engine, capacity and conditions.
      type: object
      additionalProperties: false
      required: [name, state, resources, instances]
      properties:
        name: {type: string, description: "The node's name."}
        state:
          type: string
          enum: [Up, Down, NeverConnected]
          description: Whether the node is up.
        bypass:
          type: boolean
          description: >-
            Whether the node is cordoned: it gets no new instances and keeps those it has.
        draining: {type: boolean, description: "Whether the node's replicas are moved to other nodes."}
        test: {type: boolean, description: "Whether the node counts as up without a heartbeat."}
        pool: {type: string, description: "The pool that the node is in."}
        labels:
          type: object
          additionalProperties: {type: string}
          description: The labels that selectors match.
        version: {type: string, description: "The version of bargee on the node."}
        architecture: {type: string, description: "The node's CPU architecture, such as `arm64`."}
        engine: {type: string, description: "The node's container engine, such as `docker`."}
        address:
          type: string
          description: >-
            The node's advertised API address. Without one, `logs` and `exec` cannot reach the node.
        resources: {$ref: "#/components/schemas/ClusterResources"}
        instances:
          type: integer
          description: >-
            Number of instances that are assigned to the node or are being removed from it.
        conditions:
          type: array
          items: {$ref: "#/components/schemas/ClusterCondition"}
          description: The node's active conditions.
    ClusterResources:
      description: The capacity of a node or pool, and how much of it is taken.
      type: object
      additionalProperties: false
      required: [cpus, memory, allocatedCpus, allocatedMemory, otherCpus, otherMemory]
      properties:
        cpus: {type: integer, description: "Number of CPUs."}
        memory: {type: integer, description: "Total memory that workloads may reserve, in bytes."}
        allocatedCpus:
          type: number
          description: Number of CPUs that cluster workloads reserve exclusively.
        allocatedMemory:
          type: integer
          description: Memory that cluster workloads reserve, in bytes.
        otherCpus:
          type: number
          description: Number of CPUs that workloads from other sources reserve exclusively.
        otherMemory:
          type: integer
          description: Memory that workloads from other sources reserve, in bytes.
    NodePatch:
      description: A change to a node's settings. A setting that is omitted keeps its value.
      type: object
      additionalProperties: false
      properties:
        labels:
          type: object
          additionalProperties: {type: string, nullable: true}
          description: The labels to set. A `null` value removes the label.
        pool:
          type: string
          description: The node's new pool. An empty string takes the node out of its pool.
        test: {type: boolean, description: "Whether the node counts as up without a heartbeat."}
    Pool:
      description: The nodes that have the same `pool` setting.
      type: object
      additionalProperties: false
      required: [name, nodes, nodesUp, resources]
      properties:
        name: {type: string, description: "The pool's name."}
        nodes: {type: integer, description: "Number of nodes in the pool."}
        nodesUp: {type: integer, description: "Number of the pool's nodes that are up."}
        resources: {$ref: "#/components/schemas/ClusterResources"}
    ResourceCheck:
      description: >-
        The result of comparing a node's allocation with its assignments and with its containers.
      type: object
      additionalProperties: false
      required: [node, resources, differences, fixed]
      properties:
        node: {type: string, description: "The node's name."}
        resources: {$ref: "#/components/schemas/ClusterResources"}
        differences:
          type: array
          items: {type: string}
          description: >-
            One message for each difference between the node's allocation, assignments and reports.
        engineCheck: {$ref: "#/components/schemas/NodeResources"}
        engineCheckError:
          type: string
          description: >-
            Why the node's own check is missing, for example because the node has no API address.
        fixed:
          type: boolean
          description: Whether the leader was asked to derive the node's allocation again.
    NodeCredentials:
      description: >-
        A newly created user of the cluster store. The API returns its password only once.
      type: object
      additionalProperties: false
      required: [username, password]
      properties:
        username:
          type: string
          description: The name of the user, who can access only the keys of one node.
        password: {type: string, description: "The user's password."}
    ClusterExport:
      description: The desired state of a cluster, in a form that can be deployed again.
      type: object
      additionalProperties: false
      required: [text]
      properties:
        text:
          type: string
          description: The manifests of all workloads, registries and nodes, as YAML documents.
