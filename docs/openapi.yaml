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
      description: >-
        Updates a workload to a new generation of the same manifest, pulling its image again. The
        task ends when the update has been verified or rolled back.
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
        - name: until
          in: query
          example: 9007199254740991
          description: Return only lines written at or before this time. Does not end a followed log.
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
        - name: until
          in: query
          example: 9007199254740991
          description: Return only lines written at or before this time. Does not end a followed log.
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
        - name: keep
          in: query
          example: shop/debug
          description: Workloads that `prune` does not remove, separated by commas.
          schema: {type: string}
        - name: recreate
          in: query
          example: shop/other
          description: >-
            Applied workloads that get a new container even if nothing has changed, separated by
            commas.
          schema: {type: string}
        - name: rerun
          in: query
          example: false
          description: With `start`, also run the jobs that have succeeded again.
          schema: {type: boolean}
        - name: start
          in: query
          example: false
          description: Also start stopped and failed workloads, and retry failed updates.
          schema: {type: boolean}
        - name: atomic
          in: query
          example: false
          description: >-
            Update each application's workloads together, and roll all of them back if one fails.
            The request must not remove a workload.
          schema: {type: boolean}
        - name: pull
          in: query
          example: false
          description: >-
            Pull the image of each new container even if it is on the device. To update other
            workloads too, pull their images first.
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
  /v1/images:layers:
    get:
      description: Reports the device's platform, and the layers that an upload of an image may leave out.
      parameters:
        - name: image
          in: query
          required: true
          example: shop-web
          description: The name of the image to upload.
          schema: {type: string, minLength: 1}
      responses:
        "200":
          description: The platform and the layers.
          content: {application/json: {schema: {$ref: "#/components/schemas/ImageLayers"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/images:load:
    post:
      description: Loads an image archive in the format of `docker save`. The size is not limited.
      parameters:
        - name: image
          in: query
          example: shop-web
          description: >-
            Loads one image under this tag, from a tar archive with its configuration as
            `config.json`, followed by its layers, each named after the hexadecimal digits of its
            diff ID. The archive and the layers may be compressed with gzip or zstd. Layers that
            `/v1/images:layers` reports may be left out; the status is 409 if they are needed after all.
          schema: {type: string}
        - name: trust
          in: query
          example: false
          description: Lets the images run whatever `images.trust` says. Allowed only on the Unix socket.
          schema: {type: boolean}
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
  /v1/secrets:
    get:
      description: Lists the device's own secrets, without their values.
      responses:
        "200":
          description: The secrets, sorted by name.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Secret"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/secrets/{name}:
    put:
      description: Sets a secret to the request body. If its value changes, the workloads that use it are updated.
      parameters:
        - name: name
          in: path
          required: true
          example: none
          description: The secret's `application/name`, URL-encoded, or a name in the application `default`.
          schema: {type: string, minLength: 1}
      requestBody:
        content:
          application/octet-stream:
            schema: {type: string, format: binary, maxLength: 65536}
      responses:
        "200":
          description: The change to the secret, and the updated workloads.
          content: {application/json: {schema: {$ref: "#/components/schemas/Applied"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    delete:
      description: Removes a secret. Workloads keep the value that they have.
      parameters:
        - name: name
          in: path
          required: true
          example: none
          description: The secret's `application/name`, URL-encoded, or a name in the application `default`.
          schema: {type: string, minLength: 1}
        - name: force
          in: query
          example: false
          description: Removes the secret even if a workload or registry refers to it.
          schema: {type: boolean}
      responses:
        "200":
          description: The secret was removed.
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
  /v1/audit:
    get:
      description: Lists this agent's audit log. Only for admins.
      responses:
        "200":
          description: The entries, oldest first.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/AuditEntry"}}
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
        applied the request. Without `node`, several running instances follow the batches of a
        rollout, whose `generation` is in the response.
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
        applied the request. Without `node`, several running instances follow the batches of a
        rollout, whose `generation` is in the response.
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
        - name: allowRemoval
          in: query
          example: false
          description: Allow the removal of more than a quarter of a workload's instances.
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
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/applications/{application}/rollout:
    get:
      description: Shows the rollouts of an application's workloads, and their sum by node.
      parameters:
        - name: application
          in: path
          required: true
          example: shop
          description: The application's name.
          schema: {type: string, pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"}
      responses:
        "200":
          description: The application's rollouts.
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterRelease"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/applications/{application}/rollout:pause:
    post:
      description: Pauses the application's unfinished releases. Returns 409 if it has none.
      parameters:
        - name: application
          in: path
          required: true
          example: shop
          description: The application's name.
          schema: {type: string, pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"}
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
  /v1/cluster/applications/{application}/rollout:resume:
    post:
      description: Continues the application's paused releases.
      parameters:
        - name: application
          in: path
          required: true
          example: shop
          description: The application's name.
          schema: {type: string, pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"}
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
  /v1/cluster/applications/{application}/rollout:undo:
    post:
      description: Undoes the application's unfinished releases, or else its latest one.
      parameters:
        - name: application
          in: path
          required: true
          example: shop
          description: The application's name.
          schema: {type: string, pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"}
        - name: allowRemoval
          in: query
          example: false
          description: Allow the removal of more than a quarter of a workload's instances.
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
        - name: until
          in: query
          example: 9007199254740991
          description: Return only lines written at or before this time. Does not end a followed log.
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
        it or cannot be reached.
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
        - name: keep
          in: query
          example: shop/debug
          description: Workloads that `prune` does not remove, separated by commas.
          schema: {type: string}
        - name: start
          in: query
          example: false
          description: Also start workloads that were stopped on request.
          schema: {type: boolean}
        - name: allowRemoval
          in: query
          example: false
          description: Allow the removal of more than a quarter of a workload's instances.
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
        - name: batch
          in: query
          example: "2"
          description: Overrides `spec.rollout.batch` in all manifests, as `SIZE,SIZE`.
          schema: {type: string}
        - name: canary
          in: query
          example: ""
          description: Overrides `spec.rollout.canary` in all manifests, as `KEY=VALUE,KEY=VALUE`.
          schema: {type: string}
        - name: soak
          in: query
          example: "3m"
          description: Overrides `spec.rollout.soak` in all manifests.
          schema: {type: string}
        - name: maxFailures
          in: query
          example: "1"
          description: Overrides `spec.rollout.maxFailures` in all manifests.
          schema: {type: string}
        - name: onFailure
          in: query
          example: "pause"
          description: Overrides `spec.rollout.onFailure` in all manifests.
          schema: {type: string}
        - name: progressDeadline
          in: query
          example: "10m"
          description: Overrides `spec.rollout.progressDeadline` in all manifests.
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
  /v1/cluster/journal:
    get:
      description: Lists the unfinished operations in the journals of all coordinators.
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
                  items: {type: array, items: {$ref: "#/components/schemas/ClusterJournalEntry"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/journal/{seq}:
    delete:
      description: Deletes an entry of a coordinator's journal without replaying it.
      parameters:
        - name: seq
          in: path
          required: true
          example: 1
          description: Entry number.
          schema: {type: integer, minimum: 0}
        - name: coordinator
          in: query
          example: none
          description: The address of the entry's coordinator. Required if several have an entry with this number.
          schema: {type: string, minLength: 1}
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
  /v1/cluster/secrets:
    get:
      description: Lists the cluster's secrets, without their values.
      responses:
        "200":
          description: The secrets.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Secret"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/secrets/{name}:
    put:
      description: Sets a secret of the cluster, and starts a rollout of the workloads that use it if its value has changed.
      parameters:
        - name: name
          in: path
          required: true
          example: none
          description: The secret's `application/name`, with `/` encoded as `%2F`, or its name in the application `default`.
          schema: {type: string, minLength: 1}
      requestBody:
        description: The value, at most 64 KiB.
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
      responses:
        "200":
          description: The changes to the secret and its users.
          content: {application/json: {schema: {$ref: "#/components/schemas/Applied"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "413": {$ref: "#/components/responses/413"}
        "422": {$ref: "#/components/responses/422"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    delete:
      description: Removes a secret and all of its versions from the cluster.
      parameters:
        - name: name
          in: path
          required: true
          example: none
          description: The secret's `application/name`, with `/` encoded as `%2F`, or its name in the application `default`.
          schema: {type: string, minLength: 1}
        - name: force
          in: query
          example: false
          description: Removes the secret even if it is in use. Nodes keep the value while their assignments refer to it.
          schema: {type: boolean}
      responses:
        "200":
          description: The secret was removed.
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
      parameters:
        - name: selector
          in: query
          example: site=oslo
          description: The nodes' labels, as `KEY=VALUE,KEY=VALUE`. The key `pool` selects a pool.
          schema: {type: string}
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
      description: Removes a node from the cluster and revokes its key. Its containers keep running.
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
          description: Remove the node even if it has instances.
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
        Changes the settings of a node. With `create`, the node need not have joined yet.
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
          content: {application/json: {schema: {$ref: "#/components/schemas/NodesChanged"}}}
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
  /v1/cluster/nodes:set:
    post:
      description: Changes the settings of all nodes that a selector matches, in one commit.
      parameters:
        - name: selector
          in: query
          required: true
          example: site=oslo
          description: The nodes' labels, as `KEY=VALUE,KEY=VALUE`. The key `pool` selects a pool.
          schema: {type: string}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/NodePatch"}}}
      responses:
        "200":
          description: The change was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/NodesChanged"}}}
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
  /v1/cluster/nodes/{node}/approve:
    post:
      description: Lets a node that is waiting for approval receive workloads.
      parameters:
        - name: node
          in: path
          required: true
          example: n1
          description: Node name.
          schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,128}$"}
      responses:
        "200":
          description: The node is approved.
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
  /v1/cluster/nodes:approve:
    post:
      description: Approves all nodes that are waiting for approval.
      responses:
        "200":
          description: The nodes are approved.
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
  /v1/cluster/tokens:
    get:
      description: Lists the join tokens, without their secrets.
      responses:
        "200":
          description: The tokens.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/JoinTokenInfo"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    post:
      description: Creates a token with which devices join the cluster.
      requestBody:
        content: {application/json: {schema: {$ref: "#/components/schemas/JoinTokenBody"}}}
      responses:
        "200":
          description: The token.
          content: {application/json: {schema: {$ref: "#/components/schemas/CreatedJoinToken"}}}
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
  /v1/cluster/tokens/{id}:
    delete:
      description: Removes a join token. The nodes that have joined with it stay.
      parameters:
        - name: id
          in: path
          required: true
          example: 5d41402abc4b
          description: The token's ID.
          schema: {type: string, pattern: "^[0-9a-f]+$"}
      responses:
        "200":
          description: The token was removed.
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
  /v1/cluster/api-tokens:
    get:
      description: Lists the named API tokens, without their secrets.
      responses:
        "200":
          description: The tokens.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/ApiTokenInfo"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/api-tokens/{name}:
    post:
      description: Creates a named API token that is valid on every coordinator.
      parameters:
        - name: name
          in: path
          required: true
          example: alice
          description: The token's name.
          schema: {type: string, pattern: "^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$"}
        - name: role
          in: query
          example: operator
          description: What the token allows. The default is `read-only`.
          schema: {type: string, enum: [admin, operator, read-only]}
        - name: ttl
          in: query
          example: 30d
          description: How long the token is valid. The default is `90d`.
          schema: {type: string}
      responses:
        "200":
          description: The token, which is returned only once.
          content: {application/json: {schema: {$ref: "#/components/schemas/Token"}}}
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
    delete:
      description: Removes a named API token, and ends its streams and dashboard sessions.
      parameters:
        - name: name
          in: path
          required: true
          example: alice
          description: The token's name.
          schema: {type: string, pattern: "^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$"}
      responses:
        "200":
          description: The token was removed.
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
  /v1/cluster/audit:
    get:
      description: Lists the audit log of the cluster's routes on all coordinators. Only for admins.
      responses:
        "200":
          description: The entries, oldest first.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/AuditEntry"}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/ca:rotate:
    post:
      description: Introduces a new CA. The old one is retired when every node has the new one.
      parameters:
        - name: force
          in: query
          example: false
          description: End the rotation that is in progress, although some nodes lack the new CA.
          schema: {type: boolean}
      responses:
        "200":
          description: The rotation is in progress or, with `force`, has ended.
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
  /v1/cluster/set:
    post:
      description: Changes the cluster's public addresses or heartbeat interval.
      requestBody:
        content: {application/json: {schema: {$ref: "#/components/schemas/ClusterPatch"}}}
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
  /v1/cluster/backup:
    post:
      description: >-
        Returns a backup of the cluster store. It contains the key of the cluster's CA and all
        secrets.
      parameters:
        - name: final
          in: query
          example: false
          description: First stop all coordinators of this store for good.
          schema: {type: boolean}
      responses:
        "200": {description: The backup file., content: {application/x-ndjson: {}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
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
    get:
      description: Lists what a confirmation would change, and the claims of the nodes.
      responses:
        "200":
          description: The claims.
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterConfirmation"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    post:
      description: >-
        Accepts the cluster store as it is now, after it has lost data. Nodes follow their
        assignments again, and replicas are placed, first on the nodes whose claims are honored.
      responses:
        "200":
          description: The change was stored.
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterConfirmation"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/cluster/init:
    post:
      description: >-
        Creates a cluster, with this agent as its coordinator. The agent then restarts itself.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/InitBody"}}}
      responses:
        "200":
          description: The cluster was created.
          content: {application/json: {schema: {$ref: "#/components/schemas/SetupResult"}}}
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
  /v1/cluster/restore:
    post:
      description: >-
        Loads a backup into an empty cluster store, with this agent as the coordinator. The agent
        then restarts itself.
      requestBody:
        required: true
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
      responses:
        "200":
          description: The cluster was restored.
          content: {application/json: {schema: {$ref: "#/components/schemas/SetupResult"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "408": {$ref: "#/components/responses/408"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "501": {$ref: "#/components/responses/501"}
        "503": {$ref: "#/components/responses/503"}
  /v1/cluster/join:
    post:
      description: >-
        Joins this device to a cluster. The agent then restarts itself. The details of an error
        are a `JoinFailure` if the token, the name or the network is the cause.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/JoinBody"}}}
      responses:
        "200":
          description: The device has joined.
          content: {application/json: {schema: {$ref: "#/components/schemas/SetupResult"}}}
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
  /v1/cluster/leave:
    post:
      description: >-
        Deletes this node's identity, and turns its cluster workloads into local ones.
      responses:
        "200":
          description: The node has left the cluster.
          content: {application/json: {schema: {$ref: "#/components/schemas/SetupResult"}}}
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
  /v1/debug/memory:
    get:
      description: >-
        Returns the statistics of the agent's allocator. Requires the `debug` setting.
      responses:
        "200":
          description: The memory usage.
          content: {application/json: {schema: {$ref: "#/components/schemas/AgentMemory"}}}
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
  # The rest of this file is generated from src/api/wire; see docs/testing.md.
  schemas:
    Accepted:
      description: >-
        The response when an action or an image pull has been accepted as a background
        task.
      type: object
      properties:
        revision:
          description: >-
            The revision (count of changes) of the desired state after the request was
            accepted. Every later read reflects at least this revision.
          type: integer
          format: uint64
          minimum: 0
        task:
          description: ID of the background task that carries out the request; see `/v1/tasks/{task}`.
          type: integer
          format: uint64
          minimum: 0
      additionalProperties: false
      required:
        - task
        - revision
    Action:
      description: "The operation that a background task carries out: a workload action or an image pull."
      type: string
      enum:
        - start
        - stop
        - restart
        - rebuild
        - kill
        - rm
        - pull
    AgentHealth:
      description: The overall health of the agent, its container engine and its workloads.
      type: string
      enum:
        - ok
        - starting
        - degraded
    AgentMemory:
      description: The agent's own memory usage.
      type: object
      properties:
        anonymousBytes:
          description: "Resident bytes that no file backs: all heaps, the allocator's free memory, and stacks."
          type: integer
          format: uint64
          minimum: 0
        heapBytes:
          description: >-
            Bytes that are allocated on the heap, without those of C libraries such as
            SQLite.
          type: integer
          format: uint64
          minimum: 0
        peakHeapBytes:
          description: The maximum of `heapBytes` since the agent started.
          type: integer
          format: uint64
          minimum: 0
      additionalProperties: false
      required:
        - heapBytes
        - peakHeapBytes
    ApiTokenInfo:
      description: A named API token, without its secret.
      type: object
      properties:
        createdAt:
          description: When the token was created, in Unix milliseconds.
          type: integer
          format: uint64
          minimum: 0
        expired:
          description: Whether the token has expired, according to the coordinator's clock.
          type: boolean
        expiresAt:
          description: When the token expires, in Unix milliseconds.
          type: integer
          format: uint64
          minimum: 0
        name:
          description: The token's name.
          type: string
        role:
          description: "`admin`, `operator` or `read-only`."
          type: string
      additionalProperties: false
      required:
        - name
        - role
        - createdAt
        - expiresAt
    Applied:
      description: The changes that applying manifests made, or would make in a dry run.
      type: object
      properties:
        instances:
          description: In a cluster, the workloads that gain or lose instances.
          type: array
          items:
            $ref: "#/components/schemas/InstanceCounts"
        items:
          description: The result of applying each workload's manifest, in the order of the manifests.
          type: array
          items:
            $ref: "#/components/schemas/AppliedWorkload"
        knowledge:
          description: The result of applying each manifest of kind `Knowledge`.
          type: array
          items:
            $ref: "#/components/schemas/AppliedRegistry"
        models:
          description: The result of applying each manifest of kind `Model`.
          type: array
          items:
            $ref: "#/components/schemas/AppliedRegistry"
        nodes:
          description: The result of applying each node's manifest to a cluster.
          type: array
          items:
            $ref: "#/components/schemas/AppliedRegistry"
        registries:
          description: >-
            The result of applying each image registry's manifest. Omitted if the manifests
            define no registry.
          type: array
          items:
            $ref: "#/components/schemas/AppliedRegistry"
        revision:
          description: >-
            The revision (count of changes) of the desired state after the manifests were
            applied. Every later read reflects at least this revision.
          type: integer
          format: uint64
          minimum: 0
        secrets:
          description: The result of applying each manifest of kind `Secret`, by `application/name`.
          type: array
          items:
            $ref: "#/components/schemas/AppliedRegistry"
        warnings:
          description: Warnings about manifest settings that were accepted but may be unintended.
          type: array
          items:
            type: string
      additionalProperties: false
      required:
        - revision
        - items
    AppliedRegistry:
      description: >-
        The change that applying manifests made, or would make, to one registry, model,
        knowledge base, secret or node.
      type: object
      properties:
        change:
          description: The kind of change. `started` means that a failed download is retried.
          type: string
          enum:
            - created
            - updated
            - unchanged
            - started
        name:
          description: The name of the registry, model, knowledge base, secret or node.
          type: string
      additionalProperties: false
      required:
        - name
        - change
    AppliedWorkload:
      description: The change that applying manifests made, or would make, to one workload.
      type: object
      properties:
        change:
          description: >-
            The kind of change. `replaced` needs a new container, and `updated` keeps the
            existing one.
          allOf:
            - $ref: "#/components/schemas/Change"
        failedUpdate:
          description: >-
            Set if the workload already had this manifest, but the update to it failed and
            was rolled back.
          allOf:
            - $ref: "#/components/schemas/FailedUpdate"
        fields:
          description: >-
            The manifest fields that would change. Only set in a dry run, for an existing
            workload.
          type: array
          items:
            $ref: "#/components/schemas/FieldChange"
        generation:
          description: The workload's generation after its manifest was applied.
          type: integer
          format: uint64
          minimum: 0
        key:
          description: The workload's `application/name`.
          type: string
        restoredGeneration:
          description: In the response to a rollback, the generation whose manifest was applied again.
          type: integer
          format: uint64
          minimum: 0
        uid:
          description: The workload's unique ID, which stays the same across updates.
          type: string
      additionalProperties: false
      required:
        - key
        - uid
        - generation
        - change
    ApplyBody:
      description: The JSON body of a request to apply manifests.
      type: object
      properties:
        files:
          description: The manifest files, which are validated and applied together.
          type: array
          items:
            $ref: "#/components/schemas/ApplyFile"
      additionalProperties: false
      required:
        - files
    ApplyFile:
      description: One manifest file in a request to apply manifests.
      type: object
      properties:
        name:
          description: The manifest file's name, for use in error messages.
          type: string
        text:
          description: The manifest file's contents, in YAML or JSON.
          type: string
      additionalProperties: false
      required:
        - name
        - text
    AuditEntry:
      description: One request in the audit log.
      type: object
      properties:
        at:
          description: When the request arrived, in Unix milliseconds.
          type: integer
          format: uint64
          minimum: 0
        changes:
          description: >-
            The first objects that a deploy has changed, such as `shop/web replaced`, the
            secrets that a dry run has compared, or the settings that nodes were given, such
            as `cordoned`.
          type: array
          items:
            type: string
        client:
          description: The client's address, `socket`, `bargee ui`, `coordinator` or `controller`.
          type: string
        coordinator:
          description: In the cluster's log, the address of the coordinator that served the request.
          type: string
        request:
          description: >-
            The request's method and URL, with long parts shortened. Its body is never
            recorded.
          type: string
        skipped:
          description: How many denied requests of this user were not recorded before this one.
          type: integer
          format: uint64
          minimum: 0
        status:
          description: The HTTP status of the response. 401 and 403 mean that the request was denied.
          type: integer
          format: uint16
          maximum: 65535
          minimum: 0
        user:
          description: "The requesting user: `token:NAME`, `file:` and the start of the SHA-256 of a token from a token file, `uid:` and the user ID of a client of the socket, `coordinator`, `controller`, or `anonymous`."
          type: string
      additionalProperties: false
      required:
        - at
        - user
        - client
        - request
        - status
    CatalogItem:
      description: The declaration and download state of a model or a knowledge base.
      type: object
      properties:
        digest:
          description: The digest that identifies the files of the last successful download.
          type: string
        files:
          description: >-
            The paths and glob patterns that select which of the repository's files are
            downloaded.
          type: array
          items:
            type: string
        format:
          description: The file format, such as `gguf` or `onnx`, as declared in `spec.format`.
          type: string
        kind:
          description: Either `model`, or `knowledge` for a knowledge base.
          type: string
          enum:
            - model
            - knowledge
        message:
          description: The explanation of why the download failed.
          type: string
        name:
          description: The name of the model or knowledge base, which is unique within its kind.
          type: string
        needsFix:
          description: >-
            True if the download failed because of the manifest, the credentials or the
            registry's content, so that waiting for a retry is pointless.
          type: boolean
        nextAttemptAt:
          description: >-
            When a failed download is retried, in Unix milliseconds. Omitted if it is not
            retried.
          type: integer
          format: uint64
          minimum: 0
        pullProgress:
          description: The progress of a running download.
          allOf:
            - $ref: "#/components/schemas/PullProgress"
        reason:
          description: The class of the download's failure, such as `auth`.
          type: string
          enum:
            - dns
            - connect
            - tls
            - clockSkew
            - auth
            - notFound
            - rateLimited
            - diskFull
            - stalled
            - digestMismatch
            - unsafePath
            - invalidContent
            - unknownRegistry
            - other
        refreshing:
          description: >-
            True if the state is not `Ready` only because a pull looks for newer files. The
            files of the declared revision are on disk, and workloads use them in the
            meantime.
          type: boolean
        registry:
          description: >-
            The name of the `Registry` resource that the model or knowledge base is
            downloaded from.
          type: string
        repo:
          description: The repository in the registry that holds the model or knowledge base.
          type: string
        resolvedRevision:
          description: The OCI manifest digest or Hugging Face commit of the last successful download.
          type: string
        revision:
          description: The tag, branch, commit or digest to download, as declared in `spec.revision`.
          type: string
        revisionFloating:
          description: >-
            True if `revision` is a tag or a branch, so a later pull may download different
            files.
          type: boolean
        size:
          description: The size in bytes of the files of the last successful download.
          type: integer
          format: uint64
          minimum: 0
        source:
          description: "Where the model or knowledge base was declared: `local` (through this API), `directory` (in the manifests directory) or `managed` (by the ioFog Controller)."
          type: string
        state:
          description: The state of the latest download of the model or knowledge base.
          allOf:
            - $ref: "#/components/schemas/ItemState"
        usedBy:
          description: The workloads that mount the model or knowledge base, as `application/name`.
          type: array
          items:
            type: string
      additionalProperties: false
      required:
        - kind
        - name
        - source
        - registry
        - repo
        - state
        - usedBy
    Change:
      description: The effect of applying a manifest on a workload or registry.
      type: string
      enum:
        - created
        - replaced
        - updated
        - unchanged
        - started
        - restarted
        - removed
    ClusterAccepted:
      description: >-
        The response when an action on a cluster workload has been stored. The nodes
        carry it out later.
      type: object
      properties:
        generation:
          description: >-
            The generation that a restart or rebuild has created, if that is released in
            batches.
          type: integer
          format: uint64
          minimum: 0
        key:
          description: The workload's `application/name`.
          type: string
        revision:
          description: >-
            The revision of the cluster's desired state that includes the action. Every
            later read from the same coordinator reflects at least this revision.
          type: integer
          format: uint64
          minimum: 0
        uid:
          description: The workload's UID in the cluster, as the list of workloads shows it.
          type: string
      additionalProperties: false
      required:
        - key
        - uid
        - revision
    ClusterCa:
      description: The certificate authority of a cluster.
      type: object
      properties:
        fingerprint:
          description: The SHA-256 of the CA's certificate, in hex.
          type: string
        nextFingerprint:
          description: The fingerprint of the new CA. Omitted unless a rotation is in progress.
          type: string
        waitingFor:
          description: The nodes that do not have the new CA yet.
          type: array
          items:
            type: string
      additionalProperties: false
      required:
        - fingerprint
    ClusterCondition:
      description: A problem of a cluster or of one of its nodes.
      type: object
      properties:
        message:
          description: Human-readable description of the condition.
          type: string
        node:
          description: The node that has the condition. Omitted if it concerns the whole cluster.
          type: string
        type:
          description: Machine-readable name of the condition, such as `DiskPressure`.
          type: string
      additionalProperties: false
      required:
        - type
        - message
    ClusterConfirmation:
      description: The effects of `bargee cluster confirm`.
      type: object
      properties:
        changes:
          description: >-
            The assigned instances that nodes start, replace or remove after the
            confirmation.
          type: array
          items:
            $ref: "#/components/schemas/ConfirmedChange"
        claims:
          description: The workloads that nodes claim to run without an assignment.
          type: array
          items:
            $ref: "#/components/schemas/NodeClaim"
        message:
          description: A one-sentence summary.
          type: string
        warnings:
          description: Risks that the operator should know of, such as nodes whose claims are unknown.
          type: array
          items:
            type: string
      additionalProperties: false
      required:
        - message
        - claims
    ClusterExport:
      description: The desired state of a cluster, in a form that can be deployed again.
      type: object
      properties:
        text:
          description: The manifests of all workloads, registries and nodes, as YAML documents.
          type: string
      additionalProperties: false
      required:
        - text
    ClusterInfo:
      description: The state of a cluster, as one coordinator sees it.
      type: object
      properties:
        addresses:
          description: The public addresses to which nodes connect.
          type: array
          items:
            type: string
        ca:
          description: The cluster's CA. Omitted before `bargee cluster init`.
          allOf:
            - $ref: "#/components/schemas/ClusterCa"
        conditions:
          description: Problems of the cluster and of its nodes that need the operator's attention.
          type: array
          items:
            $ref: "#/components/schemas/ClusterCondition"
        coordinators:
          description: The addresses of the registered coordinators.
          type: array
          items:
            type: string
        heartbeat:
          description: >-
            The heartbeat interval of nodes that have no setting of their own, such as
            `30s`.
          type: string
        id:
          description: The cluster's random ID, which changes if the cluster store is wiped.
          type: string
        identifier:
          description: The value of the cluster label on containers.
          type: string
        inFlight:
          description: >-
            Number of workloads, registries and nodes being written by deploys that are too
            large for one transaction.
          type: integer
          format: uint
          minimum: 0
        journalEntries:
          description: >-
            Number of entries in all coordinators' journals of unfinished multi-transaction
            operations.
          type: integer
          format: uint
          minimum: 0
        leader:
          description: The address of the leader. Omitted while there is none.
          type: string
        nodes:
          description: Number of nodes.
          type: integer
          format: uint
          minimum: 0
        nodesUp:
          description: Number of nodes that are up.
          type: integer
          format: uint
          minimum: 0
        revision:
          description: Number of committed changes to the cluster's desired state.
          type: integer
          format: uint64
          minimum: 0
        store:
          description: The URL of the cluster store without credentials, or `embedded`.
          type: string
        workloads:
          description: Number of workloads. A workload with several instances counts once.
          type: integer
          format: uint
          minimum: 0
      additionalProperties: false
      required:
        - id
        - identifier
        - store
        - heartbeat
        - coordinators
        - revision
        - nodes
        - nodesUp
        - workloads
        - inFlight
        - journalEntries
    ClusterInstance:
      description: >-
        The fields that an instance of a cluster workload has in addition to those of a
        local workload.
      type: object
      properties:
        id:
          description: The instance's unique ID. Omitted if the workload is not assigned to a node.
          type: string
        needsConfirm:
          description: >-
            True if the instance's node applies no change until `bargee cluster confirm`,
            because the cluster store has lost data.
          type: boolean
        nodeNeverConnected:
          description: True if the instance's node has never connected, or not since it was removed.
          type: boolean
        nodeOffline:
          description: True if the instance's node has no heartbeat, so it cannot apply a change.
          type: boolean
        nodeReconnecting:
          description: True if the instance's node only counts as up, so the state may be out of date.
          type: boolean
        nodeRemoved:
          description: True if the instance's node was removed, and has not joined again.
          type: boolean
        pending:
          description: >-
            True until the node has reported that it applied the latest generation and the
            latest start, stop, restart, rebuild or removal. Until then the state describes
            the time before them.
          type: boolean
        placement:
          description: >-
            The workload's placement, such as `node gateway-7` or `selector site=oslo`.
            Omitted if the workload has none.
          type: string
        rejection:
          description: Why the node rejected the workload's latest generation.
          type: string
      additionalProperties: false
    ClusterJournalEntry:
      description: "An entry in a coordinator's journal: an operation that takes several transactions of the cluster store, and has not finished."
      type: object
      properties:
        coordinator:
          description: The address of the coordinator that wrote the entry.
          type: string
        error:
          description: Why the entry cannot be replayed. Omitted unless it cannot.
          type: string
        object:
          description: >-
            The apply, workload or nodes that the operation concerns. Omitted if that is
            unknown.
          type: string
        seq:
          description: The entry's number in that coordinator's journal.
          type: integer
          format: uint64
          minimum: 0
        type:
          description: The operation, such as `replace-workload`. Empty if the entry is damaged.
          type: string
      additionalProperties: false
      required:
        - coordinator
        - seq
        - type
    ClusterMembership:
      description: An agent's roles in its cluster, and whether they are connected.
      type: object
      properties:
        addresses:
          description: The cluster's addresses, as the node knows them.
          type: array
          items:
            type: string
        connected:
          description: >-
            Whether the node is connected to a coordinator, and the coordinator to its
            store.
          type: boolean
        error:
          description: Why the agent is not connected.
          type: string
        identifier:
          description: The value of the cluster label on the containers of the cluster's workloads.
          type: string
        leader:
          description: Whether the agent is the coordinator that currently leads the cluster.
          type: boolean
        node:
          description: The node's name in the cluster. Omitted until the node has joined.
          type: string
        pendingApproval:
          description: Whether the node waits for `bargee node approve`.
          type: boolean
        roles:
          description: >-
            The agent's roles. An agent without the `node` role has no engine and no
            workloads.
          type: array
          items:
            $ref: "#/components/schemas/ClusterRole"
        store:
          description: >-
            The URL of a coordinator's store without credentials, or `embedded`. Omitted on
            a node.
          type: string
      additionalProperties: false
      required:
        - roles
        - identifier
        - connected
    ClusterNode:
      description: >-
        A node of a cluster. The node itself reports its version, engine, capacity and
        conditions.
      type: object
      properties:
        address:
          description: The IP address and port from which the node is connected.
          type: string
        architecture:
          description: The node's CPU architecture, such as `arm64`.
          type: string
        bypass:
          description: "Whether the node is cordoned: it gets no new instances and keeps those it has."
          type: boolean
        clockOffsetMs:
          description: >-
            How far the node's clock is ahead of its coordinator's, in milliseconds.
            Negative if it is behind, and omitted if the difference is less than 30 seconds.
          type: integer
          format: int64
        conditions:
          description: The node's active conditions.
          type: array
          items:
            $ref: "#/components/schemas/ClusterCondition"
        coordinator:
          description: The address of the coordinator that holds the node's connection.
          type: string
        draining:
          description: Whether the node's replicas are moved to other nodes.
          type: boolean
        engine:
          description: The node's container engine, such as `docker`.
          type: string
        env:
          description: "The values that manifests refer to as `{nodeEnv: KEY}`."
          type: object
          additionalProperties:
            type: string
        heartbeat:
          description: >-
            The interval between the node's heartbeats, such as `2m`, if it differs from
            the cluster's.
          type: string
        instances:
          description: Number of instances that are assigned to the node or are being removed from it.
          type: integer
          format: uint
          minimum: 0
        labels:
          description: The labels that selectors match.
          type: object
          additionalProperties:
            type: string
        lastSeenAt:
          description: >-
            When the node was last heard from, in Unix milliseconds. Omitted if this
            coordinator does not know. A node that has a lease was then heard from within the last
            `leaseMs`.
          type: integer
          format: uint64
          minimum: 0
        leaseMs:
          description: >-
            How long the node's lease lasts after each heartbeat, in milliseconds. Omitted
            if the node has no lease.
          type: integer
          format: uint64
          minimum: 0
        name:
          description: The node's name.
          type: string
        pinned:
          description: Whether the node keeps the generations that it has, and gets no new workloads.
          type: boolean
        pool:
          description: The pool that the node is in.
          type: string
        reconnecting:
          description: "Whether the node only counts as up: it has not connected since its coordinator started or regained the cluster store."
          type: boolean
        resources:
          description: The node's CPU and memory capacity, and how much of it is reserved.
          allOf:
            - $ref: "#/components/schemas/ClusterResources"
        state:
          description: Whether the node is up.
          allOf:
            - $ref: "#/components/schemas/NodeState"
        test:
          description: Whether the node counts as up without a heartbeat.
          type: boolean
        version:
          description: The version of bargee on the node.
          type: string
      additionalProperties: false
      required:
        - name
        - state
        - resources
        - instances
    ClusterPatch:
      description: A change to a cluster's settings. A field that is omitted keeps its value.
      type: object
      properties:
        addresses:
          description: All public addresses to which nodes connect, each as `host` or `host:port`.
          type: array
          items:
            type: string
        heartbeat:
          description: The heartbeat interval of nodes that have no setting of their own, such as `2m`.
          type: string
      additionalProperties: false
    ClusterRelease:
      description: The rollouts of several workloads of one application.
      type: object
      properties:
        summary:
          description: "The sum of `workloads`, in which each node counts once: as updated if all of its workloads are. Its `key` is the application, and it has no UID, generations or digest."
          allOf:
            - $ref: "#/components/schemas/ClusterRollout"
        workloads:
          description: The rollout of each workload, sorted by name.
          type: array
          items:
            $ref: "#/components/schemas/ClusterRollout"
      additionalProperties: false
      required:
        - summary
        - workloads
    ClusterResources:
      description: The capacity of a node or pool, and how much of it is reserved.
      type: object
      properties:
        allocatedCpus:
          description: Number of CPUs that cluster workloads reserve exclusively.
          type: number
          format: double
        allocatedGpus:
          description: Number of GPUs that cluster workloads reserve.
          type: integer
          format: uint64
          minimum: 0
        allocatedMemory:
          description: Memory that cluster workloads reserve, in bytes.
          type: integer
          format: uint64
          minimum: 0
        allocatedStorage:
          description: Storage that cluster workloads reserve, in bytes.
          type: integer
          format: uint64
          minimum: 0
        cpus:
          description: Number of CPUs.
          type: integer
          format: uint64
          minimum: 0
        gpus:
          description: Number of GPUs that workloads may reserve.
          type: integer
          format: uint64
          minimum: 0
        memory:
          description: Total memory that workloads may reserve, in bytes.
          type: integer
          format: uint64
          minimum: 0
        otherCpus:
          description: Number of CPUs that non-cluster workloads reserve exclusively.
          type: number
          format: double
        otherGpus:
          description: Number of GPUs that non-cluster workloads reserve.
          type: integer
          format: uint64
          minimum: 0
        otherMemory:
          description: Memory that non-cluster workloads reserve, in bytes.
          type: integer
          format: uint64
          minimum: 0
        otherStorage:
          description: Storage that non-cluster workloads reserve, in bytes.
          type: integer
          format: uint64
          minimum: 0
        storage:
          description: Total storage that workloads may reserve, in bytes.
          type: integer
          format: uint64
          minimum: 0
      additionalProperties: false
      required:
        - cpus
        - memory
        - allocatedCpus
        - allocatedMemory
        - otherCpus
        - otherMemory
        - gpus
        - allocatedGpus
        - otherGpus
        - storage
        - allocatedStorage
        - otherStorage
    ClusterRole:
      description: A role of an agent in a cluster.
      type: string
      enum:
        - node
        - coordinator
    ClusterRollout:
      description: >-
        The progress of a cluster workload's latest generation across its nodes. Each
        node counts in exactly one of `updated`, `updating`, `failed`, `waiting`,
        `unreachable`, `skipped` and `unscheduled`.
      type: object
      properties:
        batch:
          description: >-
            The number of the current batch, starting at 1. Omitted if no batch is in
            progress.
          type: integer
          format: uint32
          minimum: 0
        canResume:
          description: >-
            Whether the rollout is paused and the cluster would accept a request to resume
            it.
          type: boolean
        failed:
          description: Number of nodes on which the update to `generation` failed.
          type: integer
          format: uint
          minimum: 0
        failedGeneration:
          description: >-
            In an automatic rollback, the generation that failed. `generation` then has the
            earlier manifest.
          type: integer
          format: uint64
          minimum: 0
        failures:
          description: The first few nodes on which the update failed.
          type: array
          items:
            $ref: "#/components/schemas/RolloutFailure"
        generation:
          description: The workload's latest generation.
          type: integer
          format: uint64
          minimum: 0
        imageDigest:
          description: >-
            The digest to which a coordinator resolved the image's tag for `generation`.
            Omitted if the nodes resolve the image themselves.
          type: string
        instances:
          description: >-
            The instances that are furthest from being ready, without their manifests. Only
            set if the request has `instances=N`.
          type: array
          items:
            $ref: "#/components/schemas/Workload"
        key:
          description: The workload's `application/name`.
          type: string
        message:
          description: Human-readable description of the phase and the reason.
          type: string
        missing:
          description: The first few of the `unreachable`, `skipped` and `unscheduled` nodes.
          type: array
          items:
            $ref: "#/components/schemas/MissingNode"
        phase:
          description: "The phase of the rollout. `RollingBack` and `RolledBack` occur only with `onFailure: rollback`."
          allOf:
            - $ref: "#/components/schemas/ClusterRolloutPhase"
        progressDeadlineMs:
          description: >-
            How long a batch may take before the rollout fails, in milliseconds. Includes
            the soak. 0 once the rollout has ended.
          type: integer
          format: uint64
          minimum: 0
        ready:
          description: >-
            Number of nodes whose instance has `generation` and is running and healthy, has
            succeeded or is stopped. A node is ready before it has completed the update.
          type: integer
          format: uint
          minimum: 0
        reason:
          description: >-
            Why the rollout was paused or rolled back, or cannot advance. Otherwise
            `NotScheduled`, in any phase, if an instance that the placement asks for cannot be
            placed, or else `PollingPaused` or `OlderImageRefused` if the workload does not follow
            its tag.
          allOf:
            - $ref: "#/components/schemas/RolloutReason"
        release:
          description: >-
            The workloads that share this rollout, including this one. Omitted if there are
            no others.
          type: array
          items:
            type: string
        skipped:
          description: Number of nodes that are up but left out, for example because they are pinned.
          type: integer
          format: uint
          minimum: 0
        stableGeneration:
          description: The last generation whose rollout completed. Omitted if there is none.
          type: integer
          format: uint64
          minimum: 0
        total:
          description: "Number of nodes that the placement asks for: all that it matches, or `replicas`."
          type: integer
          format: uint
          minimum: 0
        uid:
          description: The workload's unique ID.
          type: string
        unreachable:
          description: Number of nodes that cannot be updated now, for example because they are down.
          type: integer
          format: uint
          minimum: 0
        unscheduled:
          description: Number of nodes that cannot take an instance, plus replicas that have no node.
          type: integer
          format: uint
          minimum: 0
        updated:
          description: Number of nodes that have completed the update to `generation`.
          type: integer
          format: uint
          minimum: 0
        updating:
          description: Number of nodes that are updating to `generation`.
          type: integer
          format: uint
          minimum: 0
        waiting:
          description: Number of nodes that wait for a later batch.
          type: integer
          format: uint
          minimum: 0
      additionalProperties: false
      required:
        - key
        - uid
        - generation
        - phase
        - message
        - progressDeadlineMs
        - total
        - updated
        - updating
        - failed
        - waiting
        - unreachable
        - skipped
        - unscheduled
        - ready
    ClusterRolloutPhase:
      description: The phase of a cluster workload's staged rollout.
      type: string
      enum:
        - Progressing
        - Paused
        - RollingBack
        - RolledBack
        - Complete
    Condition:
      description: A node-level problem or notice that needs the operator's attention.
      type: object
      properties:
        message:
          description: Describes the node condition and what to do about it.
          type: string
        since:
          description: When the node condition began, in Unix milliseconds.
          type: integer
          format: uint64
          minimum: 0
        type:
          description: Machine-readable name of the node condition, such as `EngineReplaced`.
          allOf:
            - $ref: "#/components/schemas/ConditionType"
      additionalProperties: false
      required:
        - type
        - message
        - since
    ConditionType:
      description: |-
        The kinds of node conditions.

        - `StoreWriteFailed`: The last commit to the store failed.
        - `ForeignContainers`: The store is new or has lost data, and the engine has bargee containers that the store has no record of.
        - `StoreNotice`: Something notable happened when the store was opened, such as a repair.
        - `EventStreamDegraded`: The engine's event stream is down or loses events, so the agent polls instead.
        - `ManifestSyncSuspended`: The manifests directory is missing, unreadable, moved or emptied, so it is not synced.
        - `ManifestsRejected`: Some files in the manifests directory are invalid or conflict with other workloads.
        - `EngineReplaced`: The engine was replaced and no longer has the workloads' containers.
        - `EngineRestartRequired`: Containers cannot be started until the engine is restarted.
        - `WorkersStalled`: All threads of one kind, such as those that start containers, are blocked.
        - `EngineMigrationPending`: A migration to another engine has been configured but cannot proceed yet.
        - `OldEngineCleanupPending`: Containers remain on an engine that the agent has migrated away from.
        - `InsufficientCpu`: There are too few CPUs to give the workloads with `cpuBind` their exclusive CPUs.
        - `PolicyViolation`: The device's `policy` forbids some of its workloads, so their containers do not start again.
        - `DiskPressure`: The file system that holds the engine's images has reached `imageGc.highThresholdPercent`.
        - `ImageGcFailed`: Image garbage collection could not free enough disk space.
        - `CoordinatorUnreachable`: The node cannot reach a coordinator of its cluster.
        - `ClusterStoreUnavailable`: The node's coordinator cannot use the cluster store, or the store rejects its reports.
        - `ClusterNotJoined`: The agent is set up to be a node of a cluster, but has not joined it.
        - `ClusterStoreChanged`: The cluster store was wiped, restored or replaced, so the node ignores its assignments.
        - `NodeNameInUse`: Another machine with this node's identity is connected to the cluster.
        - `NodePendingApproval`: The node receives nothing from its cluster until an operator approves it.
        - `NodeRefused`: The cluster refuses the node, usually because an operator has removed it.
        - `ControllerUnavailable`: The ioFog Controller is unreachable, is not trusted, or sends unusable responses.
        - `ControllerUnauthorized`: The ioFog Controller rejects the node's credential.
        - `MicroservicesRejected`: Some of the ioFog Controller's microservices are invalid or conflict with other workloads.
        - `LocalApiUnavailable`: The local API for ioFog microservices cannot be served, usually because its port is taken.
        - `Draining`: The agent is stopping all workloads before it exits.
      type: string
      enum:
        - StoreWriteFailed
        - ForeignContainers
        - StoreNotice
        - EventStreamDegraded
        - ManifestSyncSuspended
        - ManifestsRejected
        - EngineReplaced
        - EngineRestartRequired
        - WorkersStalled
        - EngineMigrationPending
        - OldEngineCleanupPending
        - InsufficientCpu
        - PolicyViolation
        - DiskPressure
        - ImageGcFailed
        - CoordinatorUnreachable
        - ClusterStoreUnavailable
        - ClusterNotJoined
        - ClusterStoreChanged
        - NodeNameInUse
        - NodePendingApproval
        - NodeRefused
        - ControllerUnavailable
        - ControllerUnauthorized
        - MicroservicesRejected
        - LocalApiUnavailable
        - Draining
    ConfirmedChange:
      description: An instance that a node starts, replaces or removes after a confirmation.
      type: object
      properties:
        from:
          description: The generation that the node reports. Omitted if it does not have the workload.
          type: integer
          format: uint64
          minimum: 0
        key:
          description: The workload's `application/name`.
          type: string
        node:
          description: The node's name.
          type: string
        to:
          description: The generation that the node gets. Omitted if it removes the workload.
          type: integer
          format: uint64
          minimum: 0
      additionalProperties: false
      required:
        - node
        - key
    ControllerErrorReason:
      description: |-
        Why a request to the ioFog Controller failed.

        - `Unreachable`: The name lookup or the connection failed, or the request timed out.
        - `Tls`: The Controller's certificate is not trusted.
        - `ClockSkew`: By the device's clock, the Controller's certificate is not valid yet.
        - `Unauthorized`: The node's credential is rejected or damaged.
        - `BadResponse`: The Controller answered with an error status, or with a body that cannot be understood.
        - `NotCompiledIn`: The agent was built without the `iofog` feature.
      type: string
      enum:
        - Unreachable
        - Tls
        - ClockSkew
        - Unauthorized
        - BadResponse
        - NotCompiledIn
    ControllerFailure:
      description: >-
        The details of an API error that was caused by a failed request to the ioFog
        Controller.
      type: object
      properties:
        reason:
          description: >-
            Why the request to the Controller failed, as in `ControllerErrorReason`.
            `Unauthorized` means that the provisioning key is invalid.
          type: string
          enum:
            - Unreachable
            - Tls
            - ClockSkew
            - Unauthorized
            - BadResponse
      additionalProperties: false
      required:
        - reason
    ControllerState:
      description: The outcome of the node's latest requests to its ioFog Controller.
      type: string
      enum:
        - connecting
        - connected
        - failed
    ControllerStatus:
      description: The ioFog Controller that the node is provisioned with.
      type: object
      properties:
        agentId:
          description: The ID under which the Controller knows the node. Omitted if `url` is.
          type: string
        message:
          description: A description of the connection failure.
          type: string
        reason:
          description: Why the connection to the Controller failed.
          allOf:
            - $ref: "#/components/schemas/ControllerErrorReason"
        rejected:
          description: >-
            The ioFog Controller's microservices whose definitions are invalid or
            unsupported here.
          type: array
          items:
            $ref: "#/components/schemas/RejectedMicroservice"
        state:
          description: The outcome of the latest requests to the Controller.
          allOf:
            - $ref: "#/components/schemas/ControllerState"
        url:
          description: >-
            The Controller's URL. Omitted if the node's identity file is damaged, or if
            this build lacks the `iofog` feature.
          type: string
      additionalProperties: false
      required:
        - state
    CreatedJoinToken:
      description: A new join token. The API returns the token only once.
      type: object
      properties:
        id:
          description: The ID by which the token is listed and removed.
          type: string
        token:
          description: The argument of `bargee join`.
          type: string
      additionalProperties: false
      required:
        - id
        - token
    Cron:
      description: The schedule and the runs of a scheduled job.
      type: object
      properties:
        lastRunAt:
          description: When the last run that has ended started.
          type: integer
          format: uint64
          minimum: 0
        lastRunSucceeded:
          description: Whether that run succeeded. Omitted until a run has ended.
          type: boolean
        nextRunAt:
          description: >-
            The next scheduled time. Omitted while the job is stopped or the device's clock
            is not set.
          type: integer
          format: uint64
          minimum: 0
        schedule:
          description: The cron expression, such as `30 2 * * *`.
          type: string
        timeZone:
          description: The IANA name of the schedule's time zone.
          type: string
      additionalProperties: false
      required:
        - schedule
        - timeZone
    Dependency:
      description: One dependency of a workload, with its current state.
      type: object
      properties:
        awaited:
          description: Whether the workload's start or update is waiting for this dependency.
          type: boolean
        blockedReason:
          description: >-
            Explains why the workload will keep waiting for this dependency until a user
            intervenes, and what the user can do. Omitted if no intervention is needed.
          type: string
        condition:
          description: The state that the dependency must reach, such as `running` or `healthy`.
          allOf:
            - $ref: "#/components/schemas/DependencyCondition"
        met:
          description: >-
            Whether the dependency is currently in the required state, such as `running` or
            `healthy`.
          type: boolean
        name:
          description: The `application/name` of the workload that is depended on.
          type: string
        nodeDown:
          description: Whether the dependency is on another node of the cluster, and that node is down.
          type: boolean
        optional:
          description: "Whether the dependency has `required: false`."
          type: boolean
        since:
          description: When the agent saw the dependency enter its current state, in Unix milliseconds.
          type: integer
          format: uint64
          minimum: 0
        state:
          description: >-
            The dependency's current state, such as `Running(Ok)`. Omitted if that workload
            does not exist.
          type: string
        unsatisfiable:
          description: Whether only a manifest change can end the wait for this dependency.
          type: boolean
      additionalProperties: false
      required:
        - name
        - condition
        - met
    DependencyCondition:
      description: The condition that a workload's dependency must meet.
      type: string
      enum:
        - running
        - healthy
        - succeeded
        - failed
        - started
    DeployReason:
      description: Why a deploy has its status. `docs/reference/api.md` explains each value.
      type: string
      enum:
        - Pending
        - WaitingForHealth
        - WaitingForUptime
        - Verifying
        - WaitingForNode
        - Ready
        - Completed
        - Scheduled
        - Stopped
        - RolledBack
        - UpdateFailed
        - ContainerFailed
        - SpecRejected
        - CatalogItemFailed
        - SecretMissing
        - DependencyBlocked
        - Removing
        - NotScheduled
        - RejectedByNode
    DeployResult:
      description: >-
        The result of deploying a generation of a workload. It describes the present,
        so it changes again if the workload crashes later, or if a failed update is
        retried.
      type: object
      properties:
        generation:
          description: >-
            The generation that the result is about. If it is higher than the one that a
            client has deployed, that deploy was superseded.
          type: integer
          format: uint64
          minimum: 0
        message:
          description: The cause of a failure, or what the deploy waits for. Omitted after a success.
          type: string
        reason:
          description: Why the deploy has this status. Later versions may add reasons.
          allOf:
            - $ref: "#/components/schemas/DeployReason"
        status:
          description: "`Progressing` while a client should keep waiting, then `Succeeded` or `Failed`."
          allOf:
            - $ref: "#/components/schemas/DeployStatus"
      additionalProperties: false
      required:
        - generation
        - status
        - reason
    DeployStatus:
      description: Whether the deploy of a generation has ended, and how.
      type: string
      enum:
        - Progressing
        - Succeeded
        - Failed
    DesiredState:
      description: The state that the user has requested for a workload.
      type: string
      enum:
        - running
        - stopped
        - deleted
    DrainPhase:
      description: >-
        Whether an instance leaves a draining node, cannot leave it yet, or is not
        meant to.
      type: string
      enum:
        - Moving
        - Blocked
        - Staying
    DrainedInstance:
      description: An instance that is still on a draining node.
      type: object
      properties:
        key:
          description: The workload's `application/name`.
          type: string
        message:
          description: Why the instance is still on the node.
          type: string
        phase:
          description: Whether the instance is leaving the node.
          allOf:
            - $ref: "#/components/schemas/DrainPhase"
      additionalProperties: false
      required:
        - key
        - phase
        - message
    Engine:
      description: >-
        The container engine's name, version and reachability, as of its last response
        to the agent.
      type: object
      properties:
        apiVersion:
          description: The API version negotiated with the engine.
          type: string
        capabilities:
          description: "How the engine differs from a default Docker. `liveRestore`: containers survive a restart of the engine. `recreateOnRestart`: an exited container cannot be started again, so the agent recreates it. `agentProbes`: the agent runs the health checks."
          type: array
          items:
            type: string
        connecting:
          description: >-
            Whether the agent has just started and does not know yet if the engine is
            reachable.
          type: boolean
        error:
          description: Why the engine is unreachable.
          type: string
        name:
          description: "The engine's name: `docker`, `podman` or `containerd`."
          type: string
        up:
          description: Whether the engine is reachable.
          type: boolean
        version:
          description: The engine's release version. Omitted if unknown.
          type: string
      additionalProperties: false
      required:
        - up
    ErrorBody:
      description: The body of every error response.
      type: object
      properties:
        error:
          description: The reason that the request failed.
          allOf:
            - $ref: "#/components/schemas/ErrorDetail"
      additionalProperties: false
      required:
        - error
    ErrorDetail:
      description: The code, message and details of an API error.
      type: object
      properties:
        code:
          description: Machine-readable error code, such as `NOT_FOUND`.
          type: string
        details:
          description: >-
            All validation errors of the manifests, all workloads that match an ambiguous
            name, the progress of the recovery, why a join or a request to the ioFog
            Controller failed, or the rejected microservice that a name refers to.
          anyOf:
            - type: array
              items:
                $ref: "#/components/schemas/ManifestError"
            - type: array
              items:
                $ref: "#/components/schemas/NameMatch"
            - $ref: "#/components/schemas/RecoveryProgress"
            - $ref: "#/components/schemas/ControllerFailure"
            - $ref: "#/components/schemas/JoinFailure"
            - $ref: "#/components/schemas/RejectedMicroservice"
        message:
          description: Human-readable error message.
          type: string
      additionalProperties: false
      required:
        - code
        - message
    ExecBody:
      description: "A request to run a command in a container. The response is the command's output in Docker's framing, and the last frame is an `ExecResult`. A client that upgraded the connection also sends frames: stdin data and `ExecControl` messages."
      type: object
      properties:
        cols:
          description: Terminal width in columns. Defaults to 80.
          type: integer
          format: uint16
          maximum: 65535
          minimum: 0
        command:
          description: The program to run in the container, and its arguments.
          type: array
          items:
            type: string
        env:
          description: Environment variables that are added to the container's, or replace them.
          type: object
          additionalProperties:
            type: string
        rows:
          description: Terminal height in rows. Defaults to 24.
          type: integer
          format: uint16
          maximum: 65535
          minimum: 0
        stdin:
          description: Whether to attach the stdin of the command run in the container.
          type: boolean
        tty:
          description: Whether to allocate a terminal for the command run in the container.
          type: boolean
        user:
          description: >-
            The `USER[:GROUP]` to run the command as, by name or ID. Defaults to the
            container's user.
          type: string
        workingDir:
          description: >-
            The absolute path of the command's working directory. Defaults to the
            container's.
          type: string
      additionalProperties: false
      required:
        - command
    ExecControl:
      description: "A control message from an exec client: a terminal resize or the end of input."
      type: object
      properties:
        cols:
          description: New terminal width in columns.
          type: integer
          format: uint16
          maximum: 65535
          minimum: 0
        eof:
          description: Whether the client has closed the exec command's stdin.
          type: boolean
        rows:
          description: New terminal height in rows.
          type: integer
          format: uint16
          maximum: 65535
          minimum: 0
      additionalProperties: false
    ExecResult:
      description: The result of an exec command.
      type: object
      properties:
        error:
          description: Why the exec command's exit code is unknown.
          type: string
        exitCode:
          description: "The exit code, following shell conventions: 127 if the command was not found, 126 if it is not executable, 128 or more if a signal killed it. Omitted if unknown."
          type: integer
          format: int32
      additionalProperties: false
    ExecSession:
      description: An exec session in progress.
      type: object
      properties:
        client:
          description: >-
            Address of the client that started the exec session, or `socket` for the Unix
            socket.
          type: string
        command:
          description: The program that the exec session runs, and its arguments.
          type: array
          items:
            type: string
        id:
          description: The exec session's ID, unique until the agent restarts.
          type: integer
          format: uint64
          minimum: 0
        startedAt:
          description: When the exec session started, in Unix milliseconds.
          type: integer
          format: uint64
          minimum: 0
        tty:
          description: Whether the exec session's command has a terminal.
          type: boolean
      additionalProperties: false
      required:
        - id
        - command
        - tty
        - client
        - startedAt
    FailedUpdate:
      description: An update of a workload that failed.
      type: object
      properties:
        causedBy:
          description: >-
            The `application/name` of the workload that failed first, if the update was
            part of a release.
          type: string
        generation:
          description: The generation that failed to roll out.
          type: integer
          format: uint64
          minimum: 0
        kept:
          description: Whether the new version stays instead of being rolled back.
          type: boolean
        message:
          description: Why the workload's update failed.
          type: string
        output:
          description: >-
            The last lines of output from the failed container. Omitted for read-only
            tokens.
          type: array
          items:
            type: string
        outputPending:
          description: Whether the failed container's output has yet to be read from the engine.
          type: boolean
        willRetry:
          description: >-
            Whether the agent retries the failed update automatically. If not, only a
            rebuild, a deploy with `start` or a newer generation causes another attempt.
          type: boolean
      additionalProperties: false
      required:
        - generation
        - message
        - willRetry
    FieldChange:
      description: >-
        One field that differs between two manifests of a workload. Environment values,
        the content of config files, and the options of log, volume and network drivers
        are `***`.
      type: object
      properties:
        new:
          description: >-
            The field's value in the newer manifest. Omitted if that manifest does not set
            the field.
        newContainer:
          description: >-
            Whether the workload's container must be replaced for this change to take
            effect.
          type: boolean
        old:
          description: >-
            The field's value in the older manifest. Omitted if that manifest does not set
            the field.
        path:
          description: The manifest field's path, such as `spec.resources.memory`.
          type: string
      additionalProperties: false
      required:
        - path
        - newContainer
    Health:
      description: The result of a container's health check.
      type: string
      enum:
        - starting
        - healthy
        - unhealthy
    HealthResponse:
      description: The response of `/health/live` and `/health/ready`.
      type: object
      properties:
        ok:
          description: Whether the agent's liveness or readiness check passed.
          type: boolean
        reason:
          description: Why the agent's liveness or readiness check failed.
          type: string
      additionalProperties: false
      required:
        - ok
    HistoryEntry:
      description: One generation in a workload's history of manifests.
      type: object
      properties:
        appliedAt:
          description: >-
            When the manifest was applied, in Unix milliseconds on the device's clock.
            Omitted if unknown.
          type: integer
          format: uint64
          minimum: 0
        current:
          description: Whether this is the workload's desired generation.
          type: boolean
        failed:
          description: >-
            Whether the update to this generation was rolled back, or the engine rejected
            its resource limits.
          type: boolean
        fields:
          description: >-
            The manifest fields that differ from the previous entry in the history. The
            path `imageDigest` stands for a new image under the same tag, `imageId` for one
            without a known digest, and `rebuild` for a generation that changes nothing else.
            Omitted for read-only tokens.
          type: array
          items:
            $ref: "#/components/schemas/FieldChange"
        generation:
          description: The generation that the workload had with this manifest.
          type: integer
          format: uint64
          minimum: 0
        image:
          description: The image reference in the manifest.
          type: string
        imageDigest:
          description: >-
            The digest that the image's tag was resolved to by a poll, a rollback or a
            coordinator.
          type: string
        manifest:
          description: >-
            The manifest, with defaults filled in. Omitted for read-only tokens. If the
            source is `managed` or `controlplane`, each environment value is `***`.
          type: object
          additionalProperties: true
        release:
          description: >-
            In a cluster, the number of the application's release that created the
            generation, if any.
          type: integer
          format: uint64
          minimum: 0
        running:
          description: Whether the workload's container is running with this generation's manifest.
          type: boolean
      additionalProperties: false
      required:
        - generation
        - image
        - current
        - running
        - failed
    Image:
      description: An image stored on the device.
      type: object
      properties:
        createdAt:
          description: When the image was built, in Unix milliseconds.
          type: integer
          format: uint64
          minimum: 0
        id:
          description: The image ID assigned by the engine.
          type: string
        size:
          description: The image's size in bytes, including layers shared with other images.
          type: integer
          format: uint64
          minimum: 0
        tags:
          description: The image's tags, or its digest references if it has no tags.
          type: array
          items:
            type: string
        untrustedFor:
          description: >-
            The workloads that keep the image although `images.trust` would now refuse it
            for them.
          type: array
          items:
            type: string
        usedBy:
          description: "The users of the image: workloads as `application/name`, and other containers as `container NAME`."
          type: array
          items:
            type: string
      additionalProperties: false
      required:
        - id
        - tags
        - size
        - usedBy
    ImageLayers:
      description: >-
        The device's platform and layers, which let a client build an image and upload
        only new layers.
      type: object
      properties:
        id:
          description: The ID of the image that has the requested name. Omitted if there is none.
          type: string
        images:
          description: >-
            The diff IDs of each image on the device, lowest layer first. An upload may
            leave out the leading layers that it shares with one of these images.
          type: array
          items:
            type: array
            items:
              type: string
        platform:
          description: The device's platform, such as `linux/arm64`.
          type: string
        received:
          description: >-
            The diff IDs of the layers that an unfinished upload has left. They may be left
            out too.
          type: array
          items:
            type: string
      additionalProperties: false
      required:
        - platform
        - images
        - received
    InitBody:
      description: The body of a request to create a cluster.
      type: object
      properties:
        addresses:
          description: The addresses at which nodes reach the cluster, each as `host:port`.
          type: array
          items:
            type: string
      additionalProperties: false
      required:
        - addresses
    InstanceCounts:
      description: The effect of a change on the number of a cluster workload's instances.
      type: object
      properties:
        added:
          description: Number of new instances, if they fit on their nodes.
          type: integer
          format: uint
          minimum: 0
        current:
          description: Number of instances before the change.
          type: integer
          format: uint
          minimum: 0
        key:
          description: The workload's `application/name`.
          type: string
        removed:
          description: Number of instances that are removed, including replicas that move.
          type: integer
          format: uint
          minimum: 0
      additionalProperties: false
      required:
        - key
        - current
        - added
        - removed
    ItemState:
      description: The state of the latest download of a model or a knowledge base.
      type: string
      enum:
        - Pending
        - Pulling
        - Ready
        - Failed
    JoinBody:
      description: The body of a request to join a cluster.
      type: object
      properties:
        token:
          description: The join token.
          type: string
      additionalProperties: false
      required:
        - token
    JoinErrorReason:
      description: |-
        Why a join failed.

        - `InvalidToken`: The text is not a join token, or is incomplete.
        - `UnknownToken`: The cluster does not know the token.
        - `TokenExpired`: The token has expired.
        - `TokenUsed`: The token has no uses left.
        - `WrongCa`: The server at the token's address does not have the CA that the token names.
        - `NameTaken`: Another device has the name.
        - `NameReserved`: The name has settings or appears in a placement, and the token was not made for it.
        - `OtherCluster`: The device is in another cluster.
        - `Unreachable`: No coordinator could be reached.
        - `Unavailable`: The coordinator cannot serve the request at the moment.
        - `Other`: The coordinator refused the join for another reason.
      type: string
      enum:
        - InvalidToken
        - UnknownToken
        - TokenExpired
        - TokenUsed
        - WrongCa
        - NameTaken
        - NameReserved
        - OtherCluster
        - Unreachable
        - Unavailable
        - Other
    JoinFailure:
      description: The details of the error response to a join.
      type: object
      properties:
        joinError:
          description: Why the device has not joined.
          allOf:
            - $ref: "#/components/schemas/JoinErrorReason"
      additionalProperties: false
      required:
        - joinError
    JoinTokenBody:
      description: The options of a new join token.
      type: object
      properties:
        approve:
          description: Whether a joining node receives nothing until it is approved.
          type: boolean
        labels:
          description: The labels that a joining node gets.
          type: object
          additionalProperties:
            type: string
        name:
          description: >-
            The name that the joining node gets. Required if the cluster already has
            settings or workloads for that name.
          type: string
        pool:
          description: The pool that a joining node is put in.
          type: string
        ttl:
          description: How long the token is valid, such as `30d`. The default is `24h`.
          type: string
        uses:
          description: How many nodes may join with the token. The default is 1.
          type: integer
          format: uint32
          minimum: 0
      additionalProperties: false
    JoinTokenInfo:
      description: A join token, without its secret.
      type: object
      properties:
        approve:
          description: Whether a joining node receives nothing until it is approved.
          type: boolean
        expiresAt:
          description: When the token expires, in Unix milliseconds.
          type: integer
          format: uint64
          minimum: 0
        id:
          description: The token's ID.
          type: string
        labels:
          description: The labels that a joining node gets.
          type: object
          additionalProperties:
            type: string
        name:
          description: The name that the joining node gets.
          type: string
        pool:
          description: The pool that a joining node is put in.
          type: string
        state:
          description: Whether a node can join with the token.
          allOf:
            - $ref: "#/components/schemas/JoinTokenState"
        usesLeft:
          description: How many more nodes may join with the token.
          type: integer
          format: uint32
          minimum: 0
      additionalProperties: false
      required:
        - id
        - state
        - expiresAt
        - usesLeft
    JoinTokenState:
      description: |-
        Whether a node can join with a token.

        - `CaRetired`: The token was created before a rotation of the cluster's CA.
      type: string
      enum:
        - Usable
        - Used
        - Expired
        - CaRetired
    JournalCounts:
      description: The number of entries in the journal of unfinished container operations.
      type: object
      properties:
        entries:
          description: Total number of entries in the journal of unfinished container operations.
          type: integer
          format: uint
          minimum: 0
        failing:
          description: Number of journal entries that failed to replay or cannot be parsed.
          type: integer
          format: uint
          minimum: 0
      additionalProperties: false
      required:
        - entries
        - failing
    JournalEntry:
      description: "A journal entry: the record of an engine operation that the agent was about to perform."
      type: object
      properties:
        at:
          description: When the journal entry was written, in Unix milliseconds.
          type: integer
          format: uint64
          minimum: 0
        attempts:
          description: Number of attempts so far to replay the journal entry.
          type: integer
          format: uint32
          minimum: 0
        claimed:
          description: >-
            Whether the running agent process is performing or retrying the container
            operation that this journal entry records.
          type: boolean
        containerName:
          description: >-
            Name of the container that may be removed when the journal entry is replayed to
            clean up an interrupted operation.
          type: string
        direction:
          description: >-
            Whether the operation of a `create-workload` entry was to `create` or `remove`
            a container. Omitted for other types.
          type: string
        error:
          description: Why the last attempt to replay the journal entry failed.
          type: string
        key:
          description: "The journal entry's key in the store: `/wal/<node>/<seq in 20 digits>`."
          type: string
        replacementName:
          description: >-
            Name of the new container, if the journal entry records a container replacement
            (`replace-workload`).
          type: string
        seq:
          description: The journal entry's sequence number, which is never reused.
          type: integer
          format: uint64
          minimum: 0
        text:
          description: >-
            The raw text of a journal entry that cannot be parsed. Omitted when entries are
            listed.
          type: string
        type:
          description: "The journal entry's type: `create-workload`, `replace-workload`, or an unrecognized value exactly as stored."
          type: string
        uid:
          description: >-
            The UID of the workload that the journal entry concerns. Omitted if the entry
            cannot be parsed.
          type: string
        workload:
          description: The workload's `application/name`. Omitted if the workload no longer exists.
          type: string
      additionalProperties: false
      required:
        - key
        - seq
        - type
        - at
        - attempts
        - claimed
    LastExit:
      description: How a workload's container last exited. Kept while the workload runs again.
      type: object
      properties:
        code:
          description: The exit code. Omitted if the container or its process disappeared.
          type: integer
          format: int32
        interrupted:
          description: >-
            Whether the container was stopped on request, or by a reboot or an engine
            restart.
          type: boolean
        isLastError:
          description: Whether the workload's `lastError` and `lastErrorAt` refer to this exit.
          type: boolean
        message:
          description: The exit in words, such as `exited with code 1`.
          type: string
        oomKilled:
          description: Whether the kernel killed the container because it ran out of memory.
          type: boolean
      additionalProperties: false
      required:
        - message
    LoginCode:
      description: A one-time code that logs one browser in to the dashboard, within five minutes.
      type: object
      properties:
        code:
          description: The secret that the browser exchanges for a session, in the URL `/ui/#code=...`.
          type: string
      additionalProperties: false
      required:
        - code
    ManifestError:
      description: A validation error in a manifest, with its location.
      type: object
      properties:
        conflictFile:
          description: If a name, port or network is defined twice, the file of the earlier definition.
          type: string
        conflictLine:
          description: The line of the earlier definition in `conflictFile`.
          type: integer
          format: uint
          minimum: 0
        field:
          description: >-
            Path of the invalid field, such as `spec.ports[1]`. Omitted if the error
            concerns the whole document.
          type: string
        file:
          description: The name of the invalid manifest file, as given by the client.
          type: string
        line:
          description: >-
            The line of the error in the manifest file, starting at 1. Omitted if the error
            concerns the whole file.
          type: integer
          format: uint
          minimum: 0
        message:
          description: Describes the invalid manifest value and what is allowed instead.
          type: string
      additionalProperties: false
      required:
        - file
        - message
    ManifestsDirectory:
      description: The manifests directory, as of its last scan.
      type: object
      properties:
        changing:
          description: Number of manifest files that are still being written or have just changed.
          type: integer
          format: uint
          minimum: 0
        directory:
          description: The path of the manifests directory on the agent's host.
          type: string
        files:
          description: Number of manifest files in the manifests directory.
          type: integer
          format: uint
          minimum: 0
        ignored:
          description: >-
            The first few directory entries that were ignored because they are not
            manifests.
          type: array
          items:
            type: string
        ignoredCount:
          description: >-
            Total number of entries in the manifests directory that were ignored because
            they are not manifests.
          type: integer
          format: uint
          minimum: 0
      additionalProperties: false
      required:
        - directory
        - files
    MessageResponse:
      description: The response to a request that has been completed.
      type: object
      properties:
        message:
          description: A sentence that describes the result of the API request.
          type: string
        warnings:
          description: Effects of the request that may be unintended.
          type: array
          items:
            type: string
      additionalProperties: false
      required:
        - message
    MissingNode:
      description: >-
        A node that a workload's placement asks for, and that does not get the latest
        generation now.
      type: object
      properties:
        message:
          description: Human-readable description, such as `n2 lacks memory`.
          type: string
        node:
          description: The node's name.
          type: string
        reason:
          description: Why the node does not get the generation.
          allOf:
            - $ref: "#/components/schemas/MissingReason"
      additionalProperties: false
      required:
        - node
        - reason
        - message
    MissingReason:
      description: >-
        Why a node that a workload's placement asks for does not get the latest
        generation.
      type: string
      enum:
        - Down
        - NeedsConfirm
        - PendingApproval
        - Cordoned
        - DoesNotFit
        - Pinned
        - Unhealthy
        - AlreadyFailing
        - Kept
        - MissingSecret
        - MissingNodeValue
    NameMatch:
      description: A workload that matches an ambiguous name.
      type: object
      properties:
        key:
          description: The workload's `application/name`.
          type: string
        node:
          description: >-
            The node of this match, if a cluster workload has several instances and the
            request must choose one.
          type: string
        uid:
          description: The workload's unique ID, which a client can use instead of the ambiguous name.
          type: string
      additionalProperties: false
      required:
        - uid
        - key
    NodeClaim:
      description: A workload that a node claims to run without an assignment.
      type: object
      properties:
        honored:
          description: True if the node is preferred when the workload is placed.
          type: boolean
        key:
          description: The workload's `application/name`.
          type: string
        message:
          description: Why the claim is not honored.
          type: string
        node:
          description: The node's name.
          type: string
      additionalProperties: false
      required:
        - node
        - key
        - honored
    NodePatch:
      description: A change to a node's settings. A field that is omitted keeps its value.
      type: object
      properties:
        allowRemoval:
          description: Whether the change may remove more than a quarter of a workload's instances.
          type: boolean
        bypass:
          description: Whether the node is cordoned.
          type: boolean
        create:
          description: >-
            Whether to create the node if the cluster does not know it, to prepare it
            before it joins.
          type: boolean
        env:
          description: "The values to set for `{nodeEnv: KEY}` in manifests. `null` removes the value."
          type: object
          additionalProperties:
            type: string
            nullable: true
        heartbeat:
          description: >-
            The interval between the node's heartbeats, such as `2m`. An empty string
            returns it to the cluster's.
          type: string
        labels:
          description: The labels to set. A `null` value removes the label.
          type: object
          additionalProperties:
            type: string
            nullable: true
        pinned:
          description: Whether the node keeps the generations that it has, and gets no new workloads.
          type: boolean
        pool:
          description: The node's new pool. An empty string takes the node out of its pool.
          type: string
        test:
          description: Whether the node counts as up without a heartbeat.
          type: boolean
      additionalProperties: false
    NodeResources:
      description: The device's capacity, and how workloads use it.
      type: object
      properties:
        cpus:
          description: Number of CPUs on the device.
          type: integer
          format: uint
          minimum: 0
        differences:
          description: >-
            One message for each container limit that differs from its expected value, and
            for each damaged row in the store.
          type: array
          items:
            type: string
        fixed:
          description: >-
            Whether the agent was asked to reapply container limits that differ from their
            spec and to rewrite damaged rows in the store.
          type: boolean
        gpus:
          description: The CDI names of the GPUs that workloads may reserve.
          type: array
          items:
            type: string
        memory:
          description: Total memory that workloads may reserve, in bytes.
          type: integer
          format: uint64
          minimum: 0
        storage:
          description: Total storage that workloads may reserve, in bytes.
          type: integer
          format: uint64
          minimum: 0
        used:
          description: Totals of the limits and reservations in the workloads' specs.
          allOf:
            - $ref: "#/components/schemas/NodeUsage"
        workloads:
          description: The workloads that have limits or reservations.
          type: array
          items:
            $ref: "#/components/schemas/NodeWorkload"
      additionalProperties: false
      required:
        - cpus
        - memory
        - gpus
        - storage
        - used
        - workloads
        - differences
        - fixed
    NodeState:
      description: >-
        Whether a node of a cluster is up. An `OutOfSync` node is connected, but has
        not applied the latest change to its assignments. A `PendingApproval` node receives
        nothing.
      type: string
      enum:
        - Up
        - OutOfSync
        - Down
        - NeverConnected
        - PendingApproval
        - Removed
    NodeUsage:
      description: Limits and reservations summed over all workloads.
      type: object
      properties:
        boundCpus:
          description: Number of CPUs that workloads with `cpuBind` use exclusively.
          type: number
          format: double
        cpus:
          description: Sum of the CPU limits, excluding workloads without a limit.
          type: number
          format: double
        gpus:
          description: Number of GPUs that workloads reserve.
          type: integer
          format: uint64
          minimum: 0
        memory:
          description: Sum of the memory limits in bytes, excluding workloads without a limit.
          type: integer
          format: uint64
          minimum: 0
        memoryReservation:
          description: Sum of the memory reservations of all workloads, in bytes.
          type: integer
          format: uint64
          minimum: 0
        storage:
          description: Sum of the storage reservations, in bytes.
          type: integer
          format: uint64
          minimum: 0
      additionalProperties: false
      required:
        - memoryReservation
        - memory
        - cpus
        - boundCpus
        - gpus
        - storage
    NodeWorkload:
      description: The limits and reservations of one workload.
      type: object
      properties:
        bound:
          description: Whether the workload has exclusive use of its CPUs (`cpuBind`).
          type: boolean
        cpus:
          description: The workload's CPU limit, as a number of CPUs.
          type: number
          format: double
        cpuset:
          description: The CPUs on which the workload may run, such as `0-1,3`.
          type: string
        gpus:
          description: The CDI names of the GPUs that are assigned to the workload's container.
          type: array
          items:
            type: string
        memory:
          description: The workload's memory limit, in bytes.
          type: integer
          format: uint64
          minimum: 0
        memoryReservation:
          description: The workload's memory reservation, in bytes.
          type: integer
          format: uint64
          minimum: 0
        name:
          description: The workload's `application/name`.
          type: string
        storage:
          description: The workload's storage reservation, in bytes.
          type: integer
          format: uint64
          minimum: 0
      additionalProperties: false
      required:
        - name
        - bound
    NodesChanged:
      description: The response to a change of the settings of nodes.
      type: object
      properties:
        instances:
          description: The workloads that gain or lose instances.
          type: array
          items:
            $ref: "#/components/schemas/InstanceCounts"
        message:
          description: A one-sentence summary.
          type: string
        settings:
          description: >-
            The settings in the request, such as `cordoned`, `label site=oslo` or `env
            STORE_ID`.
          type: array
          items:
            type: string
      additionalProperties: false
      required:
        - message
    OutputEvent:
      description: >-
        A message from the agent within the output stream of `bargee run`. The last
        message carries the exit code or explains why there is none.
      type: object
      properties:
        containerId:
          description: >-
            The ID of the container whose output the agent is about to stream from the
            beginning. The agent sends the ID again after the container restarts or the
            connection to the engine breaks.
          type: string
        error:
          description: >-
            Additional information about how a workload started by `bargee run` ended, or
            why it has no exit code.
          type: string
        exitCode:
          description: "The exit code of a workload started by `bargee run`, once it has finished. 124 means that it timed out. 125 to 127 mean that it could not start: 126 if the command is not executable, 127 if it was not found."
          type: integer
          format: int32
        gap:
          description: >-
            Whether output lines may be missing at this point in the stream, because the
            container's log was rotated before they were read.
          type: boolean
        stateInfo:
          description: The reason why the workload is not running yet.
          type: string
      additionalProperties: false
    PollProblem:
      description: |-
        Why a workload with `update.poll` does not follow its tag.

        - `Failed`: The last poll failed, and is retried.
        - `OlderImage`: The tag names an image that was built before the running one.
      type: string
      enum:
        - Failed
        - OlderImage
    Pool:
      description: The nodes that have the same `pool` setting.
      type: object
      properties:
        name:
          description: The pool's name.
          type: string
        nodes:
          description: Number of nodes in the pool.
          type: integer
          format: uint
          minimum: 0
        nodesUp:
          description: Number of the pool's nodes that are up.
          type: integer
          format: uint
          minimum: 0
        resources:
          description: The sum of the resources of the pool's nodes.
          allOf:
            - $ref: "#/components/schemas/ClusterResources"
      additionalProperties: false
      required:
        - name
        - nodes
        - nodesUp
        - resources
    Problem:
      description: One reason why the agent's health is `degraded`.
      type: object
      properties:
        message:
          description: A description of the problem for people.
          type: string
        subject:
          description: >-
            The `application/name` of the workload, or the type of the node condition.
            Omitted for other kinds of problems.
          type: string
        type:
          description: The kind of problem; see `docs/states.md`.
          allOf:
            - $ref: "#/components/schemas/ProblemType"
      additionalProperties: false
      required:
        - type
        - message
    ProblemType:
      description: The kind of a problem that makes the agent's health `degraded`.
      type: string
      enum:
        - EngineUnreachable
        - CoordinatorUnavailable
        - JournalFailing
        - AlertsFailing
        - Condition
        - WorkloadFailing
        - WorkloadUnhealthy
        - WorkloadRolledBack
    ProvisionBody:
      description: The body of a request to provision the node with an ioFog Controller.
      type: object
      properties:
        allowHttp:
          description: Allows an `http://` URL whose host is not a loopback address.
          type: boolean
        ca:
          description: >-
            CA certificates in PEM format that are trusted in addition to the system's
            trust store.
          type: string
        key:
          description: The one-time provisioning key.
          type: string
        url:
          description: The ioFog Controller's URL, with or without `/api/v3`.
          type: string
      additionalProperties: false
      required:
        - url
        - key
    PrunedImages:
      description: The result of pruning unused images.
      type: object
      properties:
        failed:
          description: One error message for each image that could not be removed.
          type: array
          items:
            type: string
        items:
          description: Images that were removed, or would be removed in a dry run.
          type: array
          items:
            $ref: "#/components/schemas/Image"
      additionalProperties: false
      required:
        - items
    PullErrorReason:
      description: |-
        Why an image pull failed.

        - `dns`: The registry's host name does not resolve.
        - `connect`: The registry is unreachable, the connection broke, or the registry reported a server error.
        - `tls`: The registry's certificate is not trusted, or the registry does not support TLS.
        - `clockSkew`: The registry's certificate is not valid yet according to the device's clock, so that clock must be wrong.
        - `auth`: The registry requires credentials, or rejected the ones it was given.
        - `notFound`: The registry does not have the image or tag.
        - `rateLimited`: The registry's rate limit was exceeded.
        - `diskFull`: The disk of the engine or of the agent is full.
        - `stalled`: The image pull stopped making progress.
        - `notTrusted`: The device's `images.trust` refuses the image.
      type: string
      enum:
        - dns
        - connect
        - tls
        - clockSkew
        - auth
        - notFound
        - rateLimited
        - diskFull
        - stalled
        - notTrusted
    PullProgress:
      description: The progress of an image pull.
      type: object
      properties:
        bytesPerSecond:
          description: >-
            The download rate in the last 10 to 20 seconds. Omitted if it is not known yet,
            if the pull is stalled, and after the download.
          type: integer
          format: uint64
          minimum: 0
        doneBytes:
          description: Bytes of the image downloaded so far.
          type: integer
          format: uint64
          minimum: 0
        remainingMs:
          description: >-
            Milliseconds until `totalBytes` is reached at that rate. Omitted without a rate
            or a total.
          type: integer
          format: uint64
          minimum: 0
        stalledMs:
          description: >-
            Milliseconds since the image pull last made progress. Omitted unless the pull
            appears to be stalled.
          type: integer
          format: uint64
          minimum: 0
        totalBytes:
          description: Total bytes that the image pull has to download, or 0 if not known yet.
          type: integer
          format: uint64
          minimum: 0
      additionalProperties: false
      required:
        - doneBytes
        - totalBytes
    QuiescePeriod:
      description: The period for which reconciliation is paused.
      type: object
      properties:
        since:
          description: When the reconciliation pause began, in Unix milliseconds.
          type: integer
          format: uint64
          minimum: 0
        until:
          description: When reconciliation resumes automatically, in Unix milliseconds.
          type: integer
          format: uint64
          minimum: 0
      additionalProperties: false
      required:
        - since
        - until
    Reason:
      description: |-
        Why a workload is in its state, as the one word that is reported as `reason`.

        - `NotInspected`: The agent has not inspected the container since it started.
        - `Queued`: The container is about to start, or waits for other starts to finish.
        - `WaitingForDependency`: A dependency is not met; see `dependencies`.
        - `WaitingForDependents`: A stop, removal or update waits for dependent workloads.
        - `WaitingForRemoval`: A previous workload with this name, network or anonymous volumes is not removed yet.
        - `WaitingForHostPort`: Another workload has not released a host port yet.
        - `WaitingForGpu`: Too few GPUs are free, or another workload has not released one yet.
        - `TakingSnapshot`: An update is copying the mounts in `update.snapshot`, or checking the space for the copy.
        - `RestoringSnapshot`: A rollback is restoring the mounts in `update.snapshot`.
        - `SnapshotRestoreFailed`: A snapshot could not be restored, so no container starts; the restore is retried.
        - `HostPathUnavailable`: A mount source, device or secret file is missing on the host, or does not respond.
        - `StaleMount`: A mount source or device was replaced on the host, and the container still has the old one.
        - `VolumeNotFound`: An external volume does not exist.
        - `SecretMissing`: A secret that the workload refers to does not exist. A container that runs keeps running.
        - `DataInUse`: A process outside bargee writes to the workload's data, or runs in its Compose project.
        - `PolicyViolation`: The device's `policy` forbids the container's access to the host.
        - `ForeignContainer`: The workload's container was created by an agent with a different database.
        - `EngineReplaced`: The engine was replaced and does not have the workload's container.
        - `WaitingForCatalogItem`: A model or knowledge base is not downloaded and mounted yet.
        - `WaitingForUpdateWindow`: An update is postponed until `update.window` opens, or until the clock is set.
        - `WaitingForOtherUpdate`: The update of a dependency, or of the holder of a host port, waits for its window.
        - `WaitingForRelease`: Another workload of the same release is not ready to be updated, or is being rolled back.
        - `CatalogItemFailed`: A model or knowledge base is not defined, or could not be downloaded or mounted.
        - `WaitingForCluster`: The workload has `stopAfterDisconnect`, and its node cannot confirm that it is still assigned.
        - `ImagePullQueued`: The pull waits for other pulls to finish.
        - `PullingImage`: The image is being pulled.
        - `ImagePullBackOff`: The pull failed and will be retried; see `pullError`.
        - `ImageNotTrusted`: The device's `images.trust` refuses the image. A previous generation keeps running.
        - `ContainerCreating`: The engine is creating the container.
        - `ContainerStarting`: The engine is starting the container.
        - `RunningPostStartHook`: The container has started, and is not ready until its `postStart` hooks have succeeded.
        - `PostStartHookError`: A `postStart` hook failed, so the container is or was stopped.
        - `RunningPreStopHook`: The container's `preStop` hooks are running, and the stop signal follows them.
        - `StartBackOff`: Another kind of attempt failed and will be retried.
        - `SpecRejected`: The engine rejected the spec repeatedly, and the agent gave up.
        - `Running`: The container is running.
        - `Unhealthy`: The health check fails, or the container was stopped for that.
        - `Updating`: A new container is being prepared for an update or rebuild.
        - `VerifyingRollout`: The new container is running, and its update can still fail.
        - `RolledBack`: The update failed, and the previous generation is running.
        - `UpdateFailed`: The update failed, and its new version is running because it was not rolled back.
        - `Restarting`: The container exited and is restarted without delay.
        - `CrashLoopBackOff`: The container exited and is restarted at `nextAttemptAt`.
        - `BackoffLimitExceeded`: The container is in a crash loop, and the agent gave up.
        - `OOMKilled`: The kernel killed the container because it ran out of memory.
        - `Scheduled`: A scheduled job waits for its next run, and its last one has not failed.
        - `WaitingForClock`: A scheduled job does not run, because the device's clock is not set.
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
      type: string
      enum:
        - NotInspected
        - Queued
        - WaitingForDependency
        - WaitingForDependents
        - WaitingForRemoval
        - WaitingForHostPort
        - WaitingForGpu
        - TakingSnapshot
        - RestoringSnapshot
        - SnapshotRestoreFailed
        - HostPathUnavailable
        - StaleMount
        - VolumeNotFound
        - SecretMissing
        - DataInUse
        - PolicyViolation
        - ForeignContainer
        - EngineReplaced
        - WaitingForCatalogItem
        - WaitingForUpdateWindow
        - WaitingForOtherUpdate
        - WaitingForRelease
        - CatalogItemFailed
        - WaitingForCluster
        - ImagePullQueued
        - PullingImage
        - ImagePullBackOff
        - ImageNotTrusted
        - ContainerCreating
        - ContainerStarting
        - RunningPostStartHook
        - PostStartHookError
        - RunningPreStopHook
        - StartBackOff
        - SpecRejected
        - Running
        - Unhealthy
        - Updating
        - VerifyingRollout
        - RolledBack
        - UpdateFailed
        - Restarting
        - CrashLoopBackOff
        - BackoffLimitExceeded
        - OOMKilled
        - Scheduled
        - WaitingForClock
        - Completed
        - Error
        - ContainerLost
        - Paused
        - ContainerStatusUnknown
        - Terminating
        - Stopped
        - RemovalFailed
        - EngineError
        - AgentDisconnected
        - NotScheduled
        - Unassigned
        - WaitingForNode
        - RejectedByNode
    RecoveryProgress:
      description: >-
        Progress of replaying the journal of unfinished container operations at
        startup. Until the replay finishes, the API sends it as the details of its 503 responses.
      type: object
      properties:
        done:
          description: Number of journal entries replayed so far.
          type: integer
          format: uint
          minimum: 0
        total:
          description: Total number of journal entries to replay.
          type: integer
          format: uint
          minimum: 0
      additionalProperties: false
      required:
        - done
        - total
    Registry:
      description: A configured image registry. Its credentials are never returned.
      type: object
      properties:
        host:
          description: The registry host, as it appears at the start of image references.
          type: string
        lastPull:
          description: "Result of the last pull from this registry: `ok`, `failed`, or one of the `pullError` values. Omitted if nothing was pulled since the agent started or the registry was changed."
          type: string
        name:
          description: The name in the registry's manifest, which may differ from its host.
          type: string
        since:
          description: >-
            The time since which all pulls from this registry have had the same result, in
            Unix milliseconds.
          type: integer
          format: uint64
          minimum: 0
        source:
          description: The source of the registry's manifest, such as `local` or `directory`.
          type: string
        type:
          description: "The registry's type: `oci`, or `hf` for Hugging Face. Empty if the agent is too old to report the type."
          type: string
      additionalProperties: false
      required:
        - name
        - type
        - host
        - source
    RejectedMicroservice:
      description: >-
        A microservice from the ioFog Controller whose definition is invalid or
        unsupported on the node.
      type: object
      properties:
        id:
          description: The microservice's UUID in the Controller.
          type: string
        message:
          description: Why the node rejected the microservice.
          type: string
        name:
          description: The microservice's name in the Controller.
          type: string
      additionalProperties: false
      required:
        - id
        - name
        - message
    RejectedResize:
      description: >-
        The last change of resource limits that the engine rejected since the agent
        started.
      type: object
      properties:
        generation:
          description: The workload generation whose resource limits the engine rejected.
          type: integer
          format: uint64
          minimum: 0
        message:
          description: The error with which the engine rejected the new resource limits.
          type: string
      additionalProperties: false
      required:
        - generation
        - message
    ResourceCheck:
      description: >-
        The result of comparing the CPU and memory allocated on a node with its
        assignments and with its containers.
      type: object
      properties:
        differences:
          description: >-
            One message for each difference between the node's allocation, assignments and
            reports.
          type: array
          items:
            type: string
        engineCheck:
          description: >-
            The node's own check of the containers of its cluster workloads. Only `bargee
            node resources --fix` on the node fixes the differences that it finds.
          allOf:
            - $ref: "#/components/schemas/NodeResources"
        engineCheckError:
          description: Why `engineCheck` is missing, for example because the node is down.
          type: string
        fixed:
          description: >-
            Whether the leader was asked to recompute the node's allocation from its
            assignments.
          type: boolean
        node:
          description: The node's name.
          type: string
        resources:
          description: The node's capacity, and how much of it is reserved.
          allOf:
            - $ref: "#/components/schemas/ClusterResources"
      additionalProperties: false
      required:
        - node
        - resources
        - differences
        - fixed
    Rollout:
      description: The progress of rolling out a workload's desired generation.
      type: object
      properties:
        generation:
          description: The workload generation that is being, or was, rolled out.
          type: integer
          format: uint64
          minimum: 0
        phase:
          description: The phase of the workload's rollout.
          allOf:
            - $ref: "#/components/schemas/RolloutPhase"
      additionalProperties: false
      required:
        - phase
        - generation
    RolloutFailure:
      description: A node on which the update of a cluster workload failed.
      type: object
      properties:
        message:
          description: Why the update failed on the node.
          type: string
        node:
          description: The node's name.
          type: string
      additionalProperties: false
      required:
        - node
        - message
    RolloutPhase:
      description: |-
        The phase of rolling out a new generation of a workload's spec.

        - `Progressing`: No container of this generation has started yet. A stopped workload stays in this phase until it is started.
        - `Verifying`: The new container has started, and has not yet run for `update.verifyFor`.
        - `Complete`: The generation has started and can no longer be rolled back. A first deploy is complete as soon as its container starts.
        - `RolledBack`: The update failed; see `failedUpdate`. A retry begins again at `Progressing`.
        - `Failed`: The update failed, and its new version stays; see `failedUpdate`.
      type: string
      enum:
        - Progressing
        - Verifying
        - Complete
        - RolledBack
        - Failed
    RolloutReason:
      description: >-
        Why a cluster workload's rollout is paused, rolled back or stuck, why a replica
        is missing, or why the workload does not follow its tag.
      type: string
      enum:
        - PausedByOperator
        - NodeFailed
        - DeadlineExceeded
        - NodesUnreachable
        - NodesRemoved
        - WaitingForNodes
        - WaitingForStart
        - WaitingForCanary
        - NotScheduled
        - PollingPaused
        - OlderImageRefused
    RuntimeState:
      description: The state of a workload's container, reported as `runtimeState`.
      type: string
      enum:
        - QUEUED
        - PULLING
        - CREATING
        - CREATED
        - STARTING
        - RUNNING
        - UPDATING
        - RESTARTING
        - EXITING
        - STUCK_IN_RESTART
        - FAILED
        - DELETING
        - STOPPING
        - STOPPED
        - UNKNOWN
    Secret:
      description: A secret, without its value.
      type: object
      properties:
        key:
          description: The secret's `application/name`.
          type: string
        source:
          description: "Where the secret is defined: `local`, `directory` or `cluster`."
          type: string
        updatedAt:
          description: When the value last changed, in Unix milliseconds.
          type: integer
          format: uint64
          minimum: 0
        usedBy:
          description: >-
            The workloads that refer to the secret, as `application/name`, and the
            registries, as `registry NAME`.
          type: array
          items:
            type: string
        version:
          description: The random ID of the current value, which says nothing about the value.
          type: string
      additionalProperties: false
      required:
        - key
        - version
        - updatedAt
        - source
        - usedBy
    SetupResult:
      description: The result of creating, restoring, joining or leaving a cluster.
      type: object
      properties:
        message:
          description: A summary for the user.
          type: string
        needsApproval:
          description: Whether the node receives nothing until `bargee node approve`.
          type: boolean
        needsConfirm:
          description: Whether the restored cluster waits for `bargee cluster confirm`.
          type: boolean
        node:
          description: The device's name in the cluster. Only a join sets it.
          type: string
        restarts:
          description: >-
            Whether the agent restarts now, to take up its new roles. Containers keep
            running.
          type: boolean
      additionalProperties: false
      required:
        - message
    StackSample:
      description: One stack trace observed on one of the agent's threads.
      type: object
      properties:
        cpuMs:
          description: CPU time used by the thread so far, in milliseconds. Omitted in a profile.
          type: integer
          format: uint64
          minimum: 0
        frames:
          description: Stack frames as addresses in the executable, innermost first.
          type: array
          items:
            type: integer
            format: uint64
            minimum: 0
        samples:
          description: Number of samples in which the thread had this stack.
          type: integer
          format: uint64
          minimum: 0
        state:
          description: "Kernel thread state in a thread dump: `R` (running), `S` (sleeping) or `D` (waiting for disk). Omitted in a CPU profile."
          type: string
        thread:
          description: The name of the agent thread whose stack was sampled.
          type: string
      additionalProperties: false
      required:
        - thread
        - samples
        - frames
    State:
      description: >-
        A workload's top-level state, such as `Running` in `Running(Ok)`. The last
        three occur only in a cluster, and their substate is `Unknown`.
      type: string
      enum:
        - Pending
        - Running
        - Stopping
        - Stopped
        - Succeeded
        - Failed
        - AgentDisconnected
        - NotScheduled
        - Unassigned
    Status:
      description: The status of the agent.
      type: object
      properties:
        cluster:
          description: The agent's roles in a cluster. Omitted for a standalone agent.
          allOf:
            - $ref: "#/components/schemas/ClusterMembership"
        conditions:
          description: Problems and notices that need the operator's attention.
          type: array
          items:
            $ref: "#/components/schemas/Condition"
        controller:
          description: >-
            The node's connection to its ioFog Controller. Omitted unless it is provisioned
            with one.
          allOf:
            - $ref: "#/components/schemas/ControllerStatus"
        counts:
          description: Number of workloads in each state, ignoring substates.
          type: object
          additionalProperties:
            type: integer
            format: uint
            minimum: 0
        deploying:
          description: >-
            Number of workloads per application whose desired generation has not started
            yet, plus unfinished one-off runs.
          type: object
          additionalProperties:
            type: integer
            format: uint
            minimum: 0
        engine:
          description: The container engine that the agent uses, and whether it is reachable.
          allOf:
            - $ref: "#/components/schemas/Engine"
        eventStream:
          description: "State of the engine's event stream: `up` or `down`."
          type: string
          enum:
            - up
            - down
        health:
          description: "The agent's health: `degraded` if there are `problems`, otherwise `starting` until the agent is ready."
          allOf:
            - $ref: "#/components/schemas/AgentHealth"
        journal:
          description: >-
            The number of unresolved entries in the write-ahead journal of engine
            operations.
          allOf:
            - $ref: "#/components/schemas/JournalCounts"
        manifests:
          description: Status of the manifests directory. Omitted if the directory does not exist.
          allOf:
            - $ref: "#/components/schemas/ManifestsDirectory"
        node:
          description: Name of the device.
          type: string
        problems:
          description: Why the agent's health is `degraded`.
          type: array
          items:
            $ref: "#/components/schemas/Problem"
        queue:
          description: How full the queue of unfinished background tasks is.
          allOf:
            - $ref: "#/components/schemas/TaskQueue"
        quiesced:
          description: >-
            The start and end of the current reconciliation pause. Omitted unless
            reconciliation is paused.
          allOf:
            - $ref: "#/components/schemas/QuiescePeriod"
        ready:
          description: Whether `/health/ready` reports the agent as ready.
          type: boolean
        recovering:
          description: >-
            Progress of replaying the journal of unfinished container operations at
            startup, such as `3 of 12`. Omitted once the agent accepts changes.
          type: string
        registries:
          description: The configured image registries.
          type: array
          items:
            $ref: "#/components/schemas/Registry"
        revision:
          description: Number of changes to the desired state published so far.
          type: integer
          format: uint64
          minimum: 0
        storeId:
          description: Unique ID of the agent's store.
          type: string
        version:
          description: Version of bargee.
          type: string
      additionalProperties: false
      required:
        - node
        - storeId
        - version
        - ready
        - health
        - revision
        - engine
        - eventStream
        - counts
        - queue
        - journal
    Substate:
      description: >-
        A workload's substate, such as `Ok` in `Running(Ok)`. In `Failed(Unknown)`,
        `Unknown` is a real substate and not the fallback for an unrecognized value.
      type: string
      enum:
        - Initial
        - WaitingToStart
        - Starting
        - StartingFailed
        - Ok
        - Stopping
        - WaitingToStop
        - RequestedAtRuntime
        - DeleteFailed
        - ExecFailed
        - Lost
        - Unknown
    Task:
      description: A workload action or an image pull that runs in the background.
      type: object
      properties:
        action:
          description: The operation that the task carries out.
          allOf:
            - $ref: "#/components/schemas/Action"
        blocked:
          description: >-
            Whether the background task is blocked, either because reconciliation is paused
            or by the dependent workloads listed in `blockedBy`.
          type: boolean
        blockedBy:
          description: >-
            The dependent workloads that block a removal, as `application/name`. At most 50
            are listed.
          type: array
          items:
            type: string
        id:
          description: The task's ID. IDs are reused after the agent restarts.
          type: integer
          format: uint64
          minimum: 0
        key:
          description: >-
            The workload's `application/name`, the image reference, `model/NAME` or
            `knowledge/NAME`.
          type: string
        message:
          description: Why the task failed, is blocked or was superseded, or a note about its result.
          type: string
        pullError:
          description: Why the image pull failed, if the reason is known.
          allOf:
            - $ref: "#/components/schemas/PullErrorReason"
        pullProgress:
          description: Download progress, if the task is an image pull.
          allOf:
            - $ref: "#/components/schemas/PullProgress"
        state:
          description: The task's state. It is `superseded` if a later request replaced it.
          allOf:
            - $ref: "#/components/schemas/TaskState"
        uid:
          description: >-
            The UID of the workload that the background task acts on. Omitted for an image
            pull.
          type: string
      additionalProperties: false
      required:
        - id
        - action
        - key
        - state
    TaskQueue:
      description: >-
        The length and capacity of the queue of background tasks, such as workload
        stops and image pulls.
      type: object
      properties:
        limit:
          description: Maximum number of unfinished background tasks. Further requests get HTTP 429.
          type: integer
          format: uint
          minimum: 0
        tasks:
          description: Number of unfinished background tasks, such as workload stops and image pulls.
          type: integer
          format: uint
          minimum: 0
      additionalProperties: false
      required:
        - tasks
        - limit
    TaskState:
      description: The state of a background task, such as a workload stop or an image pull.
      type: string
      enum:
        - pending
        - running
        - done
        - failed
        - superseded
    ThreadSamples:
      description: A thread dump or CPU profile of the agent.
      type: object
      properties:
        items:
          description: The stack traces that were seen while sampling the agent's threads.
          type: array
          items:
            $ref: "#/components/schemas/StackSample"
        rounds:
          description: >-
            Number of times that the agent's threads were sampled for the thread dump or
            CPU profile.
          type: integer
          format: uint64
          minimum: 0
      additionalProperties: false
      required:
        - rounds
        - items
    Token:
      description: A newly generated API token. The API returns it only once.
      type: object
      properties:
        token:
          description: The secret that a client sends as its bearer token.
          type: string
      additionalProperties: false
      required:
        - token
    Transition:
      description: "A change of a workload's state or health: one line of `/v1/events`."
      type: object
      properties:
        at:
          description: Time of the workload's state transition, in Unix milliseconds.
          type: integer
          format: uint64
          minimum: 0
        bootId:
          description: ID of the device boot during which the workload's state transition happened.
          type: string
        containerId:
          description: ID of the container that the workload's state transition concerns, if any.
          type: string
        downloadedBytes:
          description: Bytes that an image pull downloaded, in the event for the end of that pull.
          type: integer
          format: uint64
          minimum: 0
        exitCode:
          description: The exit code, if the container has exited without being asked to.
          type: integer
          format: int32
        from:
          description: >-
            The workload's state before the transition, such as `Pending(Starting)`.
            Omitted for a new workload.
          type: string
        generation:
          description: The workload's desired generation at the time of the state transition.
          type: integer
          format: uint64
          minimum: 0
        health:
          description: >-
            The workload's health after the state transition. Omitted if the workload has
            no health check or is not running.
          allOf:
            - $ref: "#/components/schemas/Health"
        key:
          description: The workload's `application/name`. Empty if a node went `Up` or `Down`.
          type: string
        message:
          description: The workload's status message at the time of the state transition.
          type: string
        node:
          description: >-
            The node of the instance that changed state. Set only in the events of a
            cluster.
          type: string
        reason:
          description: The kind of event that caused the workload's state transition.
          allOf:
            - $ref: "#/components/schemas/TransitionReason"
        savedBytes:
          description: >-
            Bytes that this pull did not download, because of deltas and layers copied on
            the device.
          type: integer
          format: uint64
          minimum: 0
        seq:
          description: >-
            Sequence number, increasing over the life of the store, with a gap after a
            crash. Pass it as `?since=` to resume after this event.
          type: integer
          format: uint64
          minimum: 0
        to:
          description: >-
            The workload's state after the transition, such as `Running(Ok)`, or `Removed`
            once the workload is gone. For a rollout, its new phase.
          type: string
        uid:
          description: The workload's UID or, in a cluster, the instance's ID.
          type: string
        uptimeMs:
          description: >-
            Time of the workload's state transition in milliseconds since the device
            booted. Unaffected by changes to the wall clock.
          type: integer
          format: uint64
          minimum: 0
      additionalProperties: false
      required:
        - seq
        - at
        - uptimeMs
        - bootId
        - reason
        - uid
        - key
        - generation
        - to
    TransitionReason:
      description: The kind of event that caused a state transition.
      type: string
      enum:
        - agentStart
        - agentStop
        - specChanged
        - request
        - dependency
        - exit
        - health
        - timer
        - engine
        - report
        - heartbeat
        - rollout
    Version:
      description: The response that reports bargee's version.
      type: object
      properties:
        version:
          description: The release version of the bargee binary.
          type: string
      additionalProperties: false
      required:
        - version
    Volume:
      description: >-
        A named volume, an anonymous volume that an image declares with `VOLUME`, or a
        copy that `update.snapshot` made.
      type: object
      properties:
        application:
          description: >-
            The application that owns the volume. Empty for a volume that is mounted by
            `engineName`.
          type: string
        copyDirectory:
          description: >-
            The directory on the host, if this is a copy that `update.snapshot` made. The
            engine does not know such a volume. `workload` and `path` say which mount was
            copied.
          type: string
        engineName:
          description: The volume's name in the container engine.
          type: string
        name:
          description: >-
            The volume's name as used in manifests. An anonymous volume has a generated
            name.
          type: string
        path:
          description: The image's `VOLUME` path that an anonymous volume was created for.
          type: string
        size:
          description: Disk usage in bytes. Omitted if the volume has too many files to measure.
          type: integer
          format: uint64
          minimum: 0
        unmanagedContainers:
          description: The names of the containers that use the volume and belong to no workload.
          type: array
          items:
            type: string
        usedBy:
          description: "The users of the volume: workloads as `application/name`, and other containers as `container NAME`."
          type: array
          items:
            type: string
        workload:
          description: >-
            The name of the workload for which this volume backs one of the image's
            `VOLUME` paths.
          type: string
      additionalProperties: false
      required:
        - application
        - name
        - engineName
        - usedBy
    Workload:
      description: The status of one workload. Timestamps are in Unix milliseconds.
      type: object
      properties:
        application:
          description: The application that the workload belongs to.
          type: string
        cluster:
          description: >-
            Set in the responses of a coordinator, where the item is one instance of a
            cluster workload, and the UID and the generations are those of the cluster.
          allOf:
            - $ref: "#/components/schemas/ClusterInstance"
        containerId:
          description: ID of the current container.
          type: string
        cpuLimit:
          description: The container's CPU limit in cores.
          type: number
          format: double
        cpuUsage:
          description: The workload's CPU usage in percent of one core.
          type: number
          format: double
        createdAt:
          description: When the workload was first applied.
          type: integer
          format: uint64
          minimum: 0
        cron:
          description: The schedule and the runs of a scheduled job.
          allOf:
            - $ref: "#/components/schemas/Cron"
        dependencies:
          description: The workload's dependencies and their current states.
          type: array
          items:
            $ref: "#/components/schemas/Dependency"
        desiredState:
          description: The state that the user requested.
          allOf:
            - $ref: "#/components/schemas/DesiredState"
        engine:
          description: Name of the container engine.
          type: string
        engineUnreachable:
          description: >-
            Whether the container engine is unreachable, so that the state is only the last
            known one.
          type: boolean
        errorMessage:
          description: >-
            The workload's current error. Always present in the JSON, and empty if there is
            no error.
          type: string
        exitCode:
          description: Exit code of the last run. Omitted while the container is running.
          type: integer
          format: int32
        failedUpdate:
          description: The failed update to the current generation. Kept until a retry succeeds.
          allOf:
            - $ref: "#/components/schemas/FailedUpdate"
        failureCount:
          description: Number of consecutive attempts that did not result in a running container.
          type: integer
          format: uint32
          minimum: 0
        generation:
          description: The desired generation, which increases with every change of the manifest.
          type: integer
          format: uint64
          minimum: 0
        hasHealthCheck:
          description: >-
            Whether the manifest defines a health check. A check in the image does not
            count.
          type: boolean
        health:
          description: >-
            The result of the workload's health check. Omitted if the workload has no
            health check or is not running.
          allOf:
            - $ref: "#/components/schemas/Health"
        image:
          description: >-
            The image of the current container. During an update and after a rollback, this
            is not the image in the manifest.
          type: string
        imageId:
          description: ID of the image that the container last ran.
          type: string
        ipAddress:
          description: The container's IP address.
          type: string
        labels:
          description: The labels from the manifest. Only administrators get them.
          type: object
          additionalProperties:
            type: string
        lastError:
          description: The most recent error, kept after the workload has recovered.
          type: string
        lastErrorAt:
          description: When `lastError` occurred.
          type: integer
          format: uint64
          minimum: 0
        lastExit:
          description: How the container last exited.
          allOf:
            - $ref: "#/components/schemas/LastExit"
        manifest:
          description: >-
            The applied manifest, with defaults filled in. Omitted for read-only tokens. If
            the source is `managed` or `controlplane`, each environment value is `***`.
          type: object
          additionalProperties: true
        memoryLimit:
          description: The container's memory limit in bytes.
          type: integer
          format: uint64
          minimum: 0
        memoryUsage:
          description: The workload's memory usage in bytes.
          type: integer
          format: uint64
          minimum: 0
        name:
          description: The workload's name within its application.
          type: string
        nextAttemptAt:
          description: When the next retry, restart or SIGKILL is due.
          type: integer
          format: uint64
          minimum: 0
        node:
          description: Name of the device.
          type: string
        observedAt:
          description: >-
            When the engine last confirmed the state, by reporting a change of the
            container or by listing its containers, which it does at least once a minute. While the
            engine is unreachable, the state is the last known one and this time does not
            advance. Omitted until the container has been inspected.
          type: integer
          format: uint64
          minimum: 0
        observedGeneration:
          description: The latest generation whose container has started.
          type: integer
          format: uint64
          minimum: 0
        oneOff:
          description: Whether the workload was created by `bargee run`.
          type: boolean
        pid:
          description: Host PID of the container's main process.
          type: integer
          format: uint32
          minimum: 0
        pollProblem:
          description: >-
            Why a workload with `update.poll` does not follow its tag. `stateInfo` has the
            details.
          allOf:
            - $ref: "#/components/schemas/PollProblem"
        ports:
          description: Published ports, such as `0.0.0.0:8080->80/tcp`.
          type: array
          items:
            type: string
        pullError:
          description: >-
            Why the last image pull failed, such as `auth`. Omitted if it did not fail or
            the reason is unknown.
          allOf:
            - $ref: "#/components/schemas/PullErrorReason"
        pullProgress:
          description: The progress of the image pull that the workload is waiting for.
          allOf:
            - $ref: "#/components/schemas/PullProgress"
        quiesced:
          description: >-
            Whether the workload has pending work that is delayed because reconciliation is
            paused.
          type: boolean
        reason:
          description: >-
            Why the workload is in its current state, as one word such as
            `CrashLoopBackOff`. The `stateInfo` field explains it in a sentence.
          allOf:
            - $ref: "#/components/schemas/Reason"
        rejectedResize:
          description: The last change of resource limits that the engine rejected.
          allOf:
            - $ref: "#/components/schemas/RejectedResize"
        restartCount:
          description: Number of automatic restarts after an exit.
          type: integer
          format: uint64
          minimum: 0
        result:
          description: Whether the deploy of the workload's latest generation has succeeded.
          allOf:
            - $ref: "#/components/schemas/DeployResult"
        rollout:
          description: The progress of rolling out the desired generation.
          allOf:
            - $ref: "#/components/schemas/Rollout"
        runtimeState:
          description: The state of the container; see `docs/states.md`.
          allOf:
            - $ref: "#/components/schemas/RuntimeState"
        source:
          description: Where the manifest came from, such as `local` or `directory`.
          type: string
        startedAt:
          description: When the container last started.
          type: integer
          format: uint64
          minimum: 0
        state:
          description: The workload's state; see `docs/states.md`.
          allOf:
            - $ref: "#/components/schemas/State"
        stateInfo:
          description: >-
            Explains the state in a sentence. The wording may change; use `reason` in
            scripts.
          type: string
        substate:
          description: Refines `state`; see `docs/states.md`.
          allOf:
            - $ref: "#/components/schemas/Substate"
        uid:
          description: >-
            The workload's unique ID. A workload that is removed and applied again gets a
            new one.
          type: string
      additionalProperties: false
      required:
        - uid
        - application
        - name
        - source
        - node
        - image
        - desiredState
        - generation
        - state
        - substate
        - reason
        - runtimeState
        - rollout
        - result
        - errorMessage
