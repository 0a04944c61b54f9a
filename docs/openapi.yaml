openapi: 3.0.3
info:
  title: bargee
  version: 0.1.0
  description: >-
    The API of the agent, on its Unix socket and, with api.listen, on TCP; see
    docs/reference/api.md. Times
    are unix milliseconds. Fields that are empty, zero by rule or unknown are absent. Frames are
    `[stream, 0, 0, 0, length as 4 bytes, big-endian]` and the bytes; stream 1 is standard output, 2
    standard error, 3 JSON.
security:
  - token: []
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
          content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}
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
                  - {$ref: "#/components/schemas/Health"}
                  - {$ref: "#/components/schemas/ErrorBody"}
        "504": {$ref: "#/components/responses/504"}
  /health/ready:
    get:
      description: The agent does its work; 503 says why not.
      responses:
        "200":
          description: As it is now.
          content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503":
          description: Not ready, or full.
          content:
            application/json:
              schema: {oneOf: [{$ref: "#/components/schemas/Health"}, {$ref: "#/components/schemas/ErrorBody"}]}
        "504": {$ref: "#/components/responses/504"}
  /metrics:
    get:
      description: Metrics in the text format of Prometheus.
      responses:
        "200":
          description: As it is now.
          content: {text/plain: {}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms:
    get:
      description: All workloads. A read-only token sees no manifest and no output.
      parameters:
        - {name: source, in: query, example: local, description: "Who declared it.",
           schema: {type: string, enum: [managed, local, directory, controlplane]}}
        - {name: application, in: query, example: default, description: "Its application.",
           schema: {type: string}}
        - {name: state, in: query, example: Running, description: "Its state.",
           schema: {type: string, enum: [Pending, Running, Stopping, Stopped, Succeeded, Failed]}}
      responses:
        "200":
          description: As it is now.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties: {items: {type: array, items: {$ref: "#/components/schemas/Workload"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/ms/{id}:
    get:
      description: One workload.
      parameters:
        - {name: id, in: path, required: true, example: web, description: "A name, application.name, a uid or its beginning.",
           schema: {type: string, minLength: 1}}
      responses:
        "200":
          description: As it is now.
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
      description: Remove it.
      parameters:
        - {name: id, in: path, required: true, example: web, description: "A name, application.name, a uid or its beginning.",
           schema: {type: string, minLength: 1}}
        - {name: cascade, in: query, example: false, description: "With all that depend on it, those first.",
           schema: {type: boolean}}
        - {name: force, in: query, example: false, description: "Without waiting for those.",
           schema: {type: boolean}}
      responses:
        "202":
          description: Accepted.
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
      description: Want it running.
      parameters:
        - {name: id, in: path, required: true, example: web, description: "A name, application.name, a uid or its beginning.",
           schema: {type: string, minLength: 1}}
      responses:
        "202":
          description: Accepted.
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
      description: Want it stopped.
      parameters:
        - {name: id, in: path, required: true, example: web, description: "A name, application.name, a uid or its beginning.",
           schema: {type: string, minLength: 1}}
        - {name: cascade, in: query, example: false, description: "With all that depend on it, those first.",
           schema: {type: boolean}}
      responses:
        "202":
          description: Accepted.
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
      description: Stop and start it once.
      parameters:
        - {name: id, in: path, required: true, example: web, description: "A name, application.name, a uid or its beginning.",
           schema: {type: string, minLength: 1}}
      responses:
        "202":
          description: Accepted.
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
      description: Pull its image and make its container anew.
      parameters:
        - {name: id, in: path, required: true, example: web, description: "A name, application.name, a uid or its beginning.",
           schema: {type: string, minLength: 1}}
      responses:
        "202":
          description: Accepted.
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
      description: Send a signal.
      parameters:
        - {name: id, in: path, required: true, example: web, description: "A name, application.name, a uid or its beginning.",
           schema: {type: string, minLength: 1}}
        - {name: signal, in: query, example: SIGHUP, description: "By name or number; default: SIGKILL.",
           schema: {type: string}}
      responses:
        "202":
          description: Accepted.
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
      description: Change its limits; null lifts one.
      parameters:
        - {name: id, in: path, required: true, example: web, description: "A name, application.name, a uid or its beginning.",
           schema: {type: string, minLength: 1}}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              minProperties: 1
              properties:
                cpus: {description: "As in spec.resources, or null."}
                memory: {description: "As in spec.resources, or null."}
                memoryReservation: {description: "As in spec.resources, or null."}
                memorySwap: {description: "As in spec.resources, or null."}
                cpuset: {description: "As in spec.resources, or null."}
                cpuBind: {description: "As in spec.resources, or null."}
                pids: {description: "As in spec.resources, or null."}
      responses:
        "200":
          description: Done.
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
  /v1/ms/{id}/logs:
    get:
      description: "What it wrote. Lines in `[bargee: ...]` mark other containers and gaps."
      parameters:
        - {name: id, in: path, required: true, example: web, description: "A name, application.name, a uid or its beginning.",
           schema: {type: string, minLength: 1}}
        - {name: follow, in: query, example: false, description: "Go on until it is stopped, done or removed.",
           schema: {type: boolean}}
        - {name: tail, in: query, example: 10, description: "Only the last lines.",
           schema: {type: integer, minimum: 0, maximum: 9007199254740991}}
        - {name: since, in: query, example: 0, description: "From then on, in unix milliseconds.",
           schema: {type: integer, minimum: 0, maximum: 9007199254740991}}
        - {name: timestamps, in: query, example: false, description: "Begin each line with its time.",
           schema: {type: boolean}}
      responses:
        "200":
          description: As it is now.
          content: {text/plain: {}}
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
      description: What it writes until its end, in frames; those of stream 3 are OutputEvent.
      parameters:
        - {name: id, in: path, required: true, example: web, description: "A name, application.name, a uid or its beginning.",
           schema: {type: string, minLength: 1}}
        - {name: run, in: query, example: false, description: "End when a deploy makes the run a workload that stays.",
           schema: {type: boolean}}
      responses:
        "200":
          description: As it is now.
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
      description: The commands that run in it.
      parameters:
        - {name: id, in: path, required: true, example: web, description: "A name, application.name, a uid or its beginning.",
           schema: {type: string, minLength: 1}}
      responses:
        "200":
          description: As it is now.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties: {items: {type: array, items: {$ref: "#/components/schemas/Session"}}}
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
        Run a command in it. The answer is in frames, the last an ExecEnd. With `Connection:
        Upgrade` and `Upgrade: tcp` it is 101, and the client sends frames too, of stream 0 for
        standard input and of stream 3 with an ExecControl.
      parameters:
        - {name: id, in: path, required: true, example: web, description: "A name, application.name, a uid or its beginning.",
           schema: {type: string, minLength: 1}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/ExecBody"}}
      responses:
        "200":
          description: Done.
          content: {application/vnd.docker.multiplexed-stream: {}}
        "101": {description: The connection is the command's.}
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
      description: End a command, with all that it started.
      parameters:
        - {name: id, in: path, required: true, example: web, description: "A name, application.name, a uid or its beginning.",
           schema: {type: string, minLength: 1}}
        - {name: session, in: path, required: true, example: 1, description: "Its number.",
           schema: {type: integer, minimum: 0, maximum: 9007199254740991}}
      responses:
        "200":
          description: Done.
          content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}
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
      description: How a task stands.
      parameters:
        - {name: task, in: path, required: true, example: 1, description: "Its number.",
           schema: {type: integer, minimum: 0, maximum: 9007199254740991}}
      responses:
        "200":
          description: As it is now.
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
      description: Declare workloads and registries, all or none.
      parameters:
        - {name: dryRun, in: query, example: false, description: "Only say what would change.",
           schema: {type: boolean}}
        - {name: prune, in: query, example: false, description: "Remove what is not named any more in these applications.",
           schema: {type: boolean}}
        - {name: start, in: query, example: false, description: "Want those running that are stopped.",
           schema: {type: boolean}}
        - {name: overcommit, in: query, example: false, description: "Let more memory be reserved than there is.",
           schema: {type: boolean}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/ApplyBody"}}
          application/yaml: {schema: {type: string, description: One file of manifests.}}
      responses:
        "200":
          description: Done.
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
      description: Declare one job that somebody waits for.
      parameters:
        - {name: rm, in: query, example: false, description: "It goes once it is over.",
           schema: {type: boolean}}
        - {name: timeout, in: query, example: 60s, description: "The longest that it may run.",
           schema: {type: string, pattern: "^[0-9]{1,6}(ms|s|m|h)$"}}
        - {name: id, in: query, example: a1, description: "Asked again with the same, it runs once.",
           schema: {type: string, pattern: "^[0-9a-f]{1,32}$"}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/ApplyBody"}}
          application/yaml: {schema: {type: string, description: One file of manifests.}}
      responses:
        "200":
          description: Done.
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
  /v1/events:
    get:
      description: Transitions, one Transition a line; an empty line is a sign of life.
      parameters:
        - {name: since, in: query, example: 0, description: "Only those with a higher number.",
           schema: {type: integer, minimum: 0, maximum: 9007199254740991}}
        - {name: follow, in: query, example: false, description: "Go on with what happens.",
           schema: {type: boolean}}
      responses:
        "200":
          description: As it is now.
          content: {application/x-ndjson: {}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/journal:
    get:
      description: What is in flight.
      responses:
        "200":
          description: As it is now.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties: {items: {type: array, items: {$ref: "#/components/schemas/Entry"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/journal/replay:
    post:
      description: Replay all that failed.
      responses:
        "200":
          description: Done.
          content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}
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
      description: One entry.
      parameters:
        - {name: seq, in: path, required: true, example: 1, description: "Its number.",
           schema: {type: integer, minimum: 0, maximum: 9007199254740991}}
      responses:
        "200":
          description: As it is now.
          content: {application/json: {schema: {$ref: "#/components/schemas/Entry"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
    delete:
      description: "Drop it: nothing is done for it."
      parameters:
        - {name: seq, in: path, required: true, example: 1, description: "Its number.",
           schema: {type: integer, minimum: 0, maximum: 9007199254740991}}
      responses:
        "200":
          description: Done.
          content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}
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
      description: Replay it now.
      parameters:
        - {name: seq, in: path, required: true, example: 1, description: "Its number.",
           schema: {type: integer, minimum: 0, maximum: 9007199254740991}}
      responses:
        "200":
          description: Done.
          content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}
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
      description: All images.
      responses:
        "200":
          description: As it is now.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties: {items: {type: array, items: {$ref: "#/components/schemas/Image"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/images/{name}:
    delete:
      description: Remove an image that nobody needs.
      parameters:
        - {name: name, in: path, required: true, example: none, description: "As it is listed.",
           schema: {type: string, minLength: 1}}
      responses:
        "200":
          description: Done.
          content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}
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
      description: Pull an image in the background.
      parameters:
        - {name: image, in: query, required: true, example: "127.0.0.1:1/none:1", description: "Its reference.",
           schema: {type: string, minLength: 1}}
      responses:
        "202":
          description: Accepted.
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
      description: End that.
      parameters:
        - {name: image, in: query, required: true, example: "127.0.0.1:1/none:1", description: "Its reference.",
           schema: {type: string, minLength: 1}}
      responses:
        "200":
          description: Done.
          content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}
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
      description: Remove images that bargee pulled and nobody needs.
      parameters:
        - {name: dryRun, in: query, example: false, description: "Only say which.",
           schema: {type: boolean}}
      responses:
        "200":
          description: Done.
          content: {application/json: {schema: {$ref: "#/components/schemas/Pruned"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/images:load:
    post:
      description: Load an archive as `docker save` makes it, of any size.
      requestBody:
        required: true
        content:
          application/octet-stream: {schema: {type: string, format: binary}}
      responses:
        "200":
          description: Done.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties: {items: {type: array, items: {$ref: "#/components/schemas/Image"}}}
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
      description: All named volumes.
      responses:
        "200":
          description: As it is now.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties: {items: {type: array, items: {$ref: "#/components/schemas/Volume"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/volumes/{name}:
    delete:
      description: Remove a volume that nobody needs.
      parameters:
        - {name: name, in: path, required: true, example: none, description: "As it is listed.",
           schema: {type: string, minLength: 1}}
      responses:
        "200":
          description: Done.
          content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}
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
      description: The registries that are declared.
      responses:
        "200":
          description: As it is now.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [items]
                properties: {items: {type: array, items: {$ref: "#/components/schemas/Registry"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/registries/{name}:
    delete:
      description: Forget one.
      parameters:
        - {name: name, in: path, required: true, example: none, description: "As it is listed.",
           schema: {type: string, minLength: 1}}
      responses:
        "200":
          description: Done.
          content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/node/resources:
    get:
      description: What the device has, what is used, and what differs.
      responses:
        "200":
          description: As it is now.
          content: {application/json: {schema: {$ref: "#/components/schemas/NodeResources"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/node/resources:fix:
    post:
      description: The same, and limits and rows that differ are given again.
      responses:
        "200":
          description: Done.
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
      description: The agent and its engine.
      responses:
        "200":
          description: As it is now.
          content: {application/json: {schema: {$ref: "#/components/schemas/Status"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/version:
    get:
      description: Its version.
      responses:
        "200":
          description: As it is now.
          content: {application/json: {schema: {$ref: "#/components/schemas/Version"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/config:
    get:
      description: Its settings, by key.
      responses:
        "200":
          description: As it is now.
          content: {application/json: {schema: {type: object, additionalProperties: {type: string}}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/confirm:
    post:
      description: What is held back is as it should be.
      parameters:
        - {name: condition, in: query, example: ManifestSyncSuspended, description: "Where several wait.",
           schema: {type: string}}
      responses:
        "200":
          description: Done.
          content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}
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
      description: Hold reconciling.
      parameters:
        - {name: for, in: query, example: 15m, description: "So long, 24h at most.",
           schema: {type: string, pattern: "^[0-9]{1,6}(ms|s|m|h)$"}}
      responses:
        "200":
          description: Done.
          content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}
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
      description: Go on with it.
      responses:
        "200":
          description: Done.
          content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}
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
      description: Take over containers of another store.
      parameters:
        - {name: name, in: query, example: web, description: "Of one workload; default: all.",
           schema: {type: string}}
      responses:
        "200":
          description: Done.
          content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "404": {$ref: "#/components/responses/404"}
        "409": {$ref: "#/components/responses/409"}
        "429": {$ref: "#/components/responses/429"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/system/token:rotate:
    post:
      description: Make a token in the place of all in its file.
      parameters:
        - {name: readOnly, in: query, example: true, description: "That of api.readTokenFile.",
           schema: {type: boolean}}
      responses:
        "200":
          description: Done.
          content: {application/json: {schema: {$ref: "#/components/schemas/Token"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "409": {$ref: "#/components/responses/409"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/debug/threads:
    get:
      description: Where each thread is; needs `debug`.
      responses:
        "200":
          description: As it is now.
          content: {application/json: {schema: {$ref: "#/components/schemas/Stacks"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
  /v1/debug/profile:
    get:
      description: Where they spend their time; needs `debug`.
      parameters:
        - {name: seconds, in: query, example: 1, description: "For so long; default: 30.",
           schema: {type: integer, minimum: 1, maximum: 300}}
      responses:
        "200":
          description: As it is now.
          content: {application/json: {schema: {$ref: "#/components/schemas/Stacks"}}}
        "400": {$ref: "#/components/responses/400"}
        "401": {$ref: "#/components/responses/401"}
        "403": {$ref: "#/components/responses/403"}
        "431": {$ref: "#/components/responses/431"}
        "503": {$ref: "#/components/responses/503"}
        "504": {$ref: "#/components/responses/504"}
components:
  securitySchemes:
    token: {type: http, scheme: bearer, description: "Needed over TCP, not on the socket."}
  responses:
    "400":
      description: The request is wrong.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "401":
      description: The token is missing or not known.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "403":
      description: The caller may not, or is a web page.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "404":
      description: There is no such thing.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "408":
      description: The request came too slowly.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "409":
      description: Something stands in the way, or a name is ambiguous.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "413":
      description: The body has more than 1 MiB.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "422":
      description: The manifests are wrong; the details list all problems.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "429":
      description: Too much waits; see Retry-After.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "431":
      description: The head has more than 8 KiB or 64 lines.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "503":
      description: The agent recovers, stops or is full, or its engine or its store is away.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
    "504":
      description: No answer in time; it may still be carried out.
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorBody"}}}
  schemas:
    Workload:
      description: One workload. Times are unix milliseconds.
      type: object
      additionalProperties: false
      required: [uid, application, name, source, node, image, desiredState, generation, state,
        substate, runtimeState, errorMessage]
      properties:
        uid: {type: string}
        application: {type: string}
        name: {type: string}
        source: {type: string}
        node: {type: string}
        engine: {type: string}
        image: {type: string}
        imageId: {type: string}
        desiredState: {type: string}
        generation: {type: integer}
        observedGeneration: {type: integer}
        state: {type: string}
        substate: {type: string}
        stateInfo: {type: string}
        held: {type: boolean, description: "Something is to be done for it, and reconciling is held."}
        runtimeState: {type: string}
        health:
          type: string
          description: >-
            `starting`, `healthy` or `unhealthy`; absent: it has no check, or does not run.
        pullProgress: {$ref: "#/components/schemas/PullProgress"}
        pullError:
          type: string
          description: >-
            Why the last pull failed: `name`, `connect`, `tls`, `clock`, `auth`, `notFound`,
            `rate`, `space` or `stalled`; absent: it did not fail, or that is not known.
        containerId: {type: string}
        pid: {type: integer}
        ipAddress: {type: string}
        ports: {type: array, items: {type: string}}
        createdAt: {type: integer}
        startedAt: {type: integer}
        cpuUsage: {type: number, description: "Percent of one core."}
        memoryUsage: {type: integer, description: "Bytes."}
        exitCode: {type: integer}
        errorMessage: {type: string, description: "Always there, `\"\"` when there is none."}
        lastError: {type: string}
        lastErrorAt: {type: integer}
        restartCount: {type: integer}
        failureCount: {type: integer}
        nextAttemptAt: {type: integer}
        failedUpdate: {$ref: "#/components/schemas/FailedUpdate"}
        dependencies: {type: array, items: {$ref: "#/components/schemas/Dependency"}}
        labels: {type: object, additionalProperties: {type: string}}
        manifest: {type: object, description: "As declared, defaults filled in; text that is JSON already."}
    Dependency:
      description: What a workload depends on, and how that stands now.
      type: object
      additionalProperties: false
      required: [name, condition, met]
      properties:
        name: {type: string, description: "`application/name` of the other workload."}
        condition: {type: string, description: "`running`, `healthy`, `succeeded` or `failed`."}
        met: {type: boolean, description: "The condition holds."}
        state: {type: string, description: "`State(Substate)` of the other workload; absent: there is none."}
        since:
          type: integer
          description: >-
            Since when it is in that state, as far as the agent saw it, in unix milliseconds.
        blocked:
          type: string
          description: >-
            It is waited for, and that will not end by itself: why, and what would end it.
        never: {type: boolean, description: "Nothing but another manifest ends that."}
    PullProgress:
      description: How far a pull has come.
      type: object
      additionalProperties: false
      required: [doneBytes, totalBytes]
      properties:
        doneBytes: {type: integer, description: "Bytes that arrived."}
        totalBytes: {type: integer, description: "Bytes in all; 0: not known yet."}
        quietMs:
          type: integer
          description: >-
            For how long nothing came, in milliseconds; absent: for no longer than usual.
    FailedUpdate:
      description: An update that failed.
      type: object
      additionalProperties: false
      required: [generation, cause, retries]
      properties:
        generation: {type: integer, description: "The generation."}
        cause: {type: string, description: "Why."}
        retries:
          type: boolean
          description: >-
            It is tried again by itself; if not, only by a rebuild or with a newer generation.
        output: {type: array, items: {type: string}, description: "The last lines that it wrote."}
        outputPending: {type: boolean, description: "They are still to be read."}
    Accepted:
      description: A verb was accepted.
      type: object
      additionalProperties: false
      required: [task, revision]
      properties:
        task: {type: integer, description: "The task that carries it out."}
        revision: {type: integer, description: "Every later read is at least this revision."}
    Task:
      description: A verb, or the pull of an image, that is carried out in the background.
      type: object
      additionalProperties: false
      required: [id, verb, key, state]
      properties:
        id: {type: integer}
        verb: {type: string}
        uid: {type: string, description: "Absent where it is about an image."}
        key: {type: string, description: "`application/name` of the workload, or the image."}
        state: {type: string, description: "`pending`, `running`, `done`, `failed` or `superseded`."}
        held:
          type: boolean
          description: It waits because reconciling is held, or for the workloads in `heldBy`.
        heldBy:
          type: array
          items: {type: string}
          description: >-
            Workloads that depend on the one that is to be removed, as `application/name`.
        message: {type: string}
        pullProgress: {$ref: "#/components/schemas/PullProgress"}
        pullError: {type: string, description: "Why it failed, in the words of a workload's."}
    ApplyBody:
      description: The body of an apply.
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
        name: {type: string, description: "As errors are to name it."}
        text: {type: string, description: "Its text."}
    Applied:
      description: What an apply did, or would do.
      type: object
      additionalProperties: false
      required: [revision, items]
      properties:
        revision: {type: integer, description: "Every later read is at least this revision."}
        items:
          type: array
          items: {$ref: "#/components/schemas/AppliedItem"}
          description: One for each workload, in the order of the manifests.
        registries:
          type: array
          items: {$ref: "#/components/schemas/AppliedRegistry"}
          description: "One for each registry; absent: none is declared there."
        warnings:
          type: array
          items: {type: string}
          description: What was accepted and may not be meant, a sentence each.
    AppliedRegistry:
      description: What an apply did, or would do, to one registry.
      type: object
      additionalProperties: false
      required: [name, change]
      properties:
        name: {type: string, description: "What it is called."}
        change: {type: string, description: "`created`, `updated` or `unchanged`."}
    Registry:
      description: A registry that was declared. What its login is stays with the agent.
      type: object
      additionalProperties: false
      required: [name, host, source]
      properties:
        name: {type: string, description: "What it is called."}
        host: {type: string, description: "As references of images begin."}
        source: {type: string, description: "Who declared it."}
        lastPull:
          type: string
          description: >-
            `ok`, `failed`, or the class of the failure as in `pullError`; absent: nothing was
            pulled from it since the agent started or it was changed.
        since: {type: integer, description: "Since when all pulls ended like that, in unix milliseconds."}
    AppliedItem:
      description: What an apply did, or would do, to one workload.
      type: object
      additionalProperties: false
      required: [key, uid, generation, change]
      properties:
        key: {type: string, description: "`application/name`."}
        uid: {type: string, description: "Identity."}
        generation: {type: integer, description: "Generation after it."}
        change:
          type: string
          description: "`created`, `replaced`, `updated`, `unchanged`, `started` or `removed`."
    Problem:
      description: What is wrong with a manifest, and where.
      type: object
      additionalProperties: false
      required: [file, message]
      properties:
        file: {type: string, description: "The file as the caller named it."}
        line: {type: integer, description: "From 1; absent: the file as a whole."}
        field: {type: string, description: "As `spec.ports[1]`; absent: the document as a whole."}
        message: {type: string, description: "What was found and what is allowed."}
    Transition:
      description: "A change of state or of health: one line of `/v1/events`."
      type: object
      additionalProperties: false
      required: [seq, at, bootTime, bootId, cause, uid, key, generation, to]
      properties:
        seq:
          type: integer
          description: >-
            Counts up over the life of the store, with a leap after a crash; `?since=` goes on
            after it.
        at: {type: integer, description: "Unix milliseconds."}
        bootTime:
          type: integer
          description: >-
            Milliseconds since the device started, which no setting of its clock changes.
        bootId: {type: string, description: "Which start that was."}
        cause: {type: string, description: "What led to it, in a word."}
        uid: {type: string, description: "The workload."}
        key: {type: string, description: "`application/name`."}
        generation: {type: integer, description: "Generation declared at that time."}
        from: {type: string, description: "`State(Substate)` before; absent: new."}
        to: {type: string, description: "`State(Substate)` after; `Removed` at the end."}
        health: {type: string, description: "Health after; absent: it has no check, or does not run."}
        info: {type: string, description: "The line beside it."}
        containerId: {type: string, description: "Container it was about."}
    Status:
      description: The agent itself.
      type: object
      additionalProperties: false
      required: [node, storeId, version, ready, revision, engine, stream, counts, queue, journal]
      properties:
        node: {type: string, description: "Name of the device."}
        storeId: {type: string, description: "Identity of the store."}
        version: {type: string, description: "bargee's version."}
        ready: {type: boolean, description: "`/health/ready` says yes."}
        revision: {type: integer, description: "Declarations published so far."}
        engine: {$ref: "#/components/schemas/Engine"}
        stream: {type: string, description: "Its event stream: `up` or `down`."}
        counts:
          type: object
          additionalProperties: {type: integer}
          description: Workloads by state, under the state's first word.
        deploying:
          type: object
          additionalProperties: {type: integer}
          description: >-
            Workloads that are on their way to what is declared, and runs that have not ended, by
            application; absent: there is none.
        queue: {$ref: "#/components/schemas/Queue"}
        journal: {$ref: "#/components/schemas/JournalCounts"}
        quiesced: {$ref: "#/components/schemas/Quiesced"}
        recovering:
          type: string
          description: >-
            `3 of 12`: how far the replay of the journal is; absent: changes are accepted.
        registries:
          type: array
          items: {$ref: "#/components/schemas/Registry"}
          description: The registries that are declared.
        manifests: {$ref: "#/components/schemas/Manifests"}
        conditions:
          type: array
          items: {$ref: "#/components/schemas/Condition"}
          description: What somebody should know.
    Quiesced:
      description: How long reconciling is held, in unix milliseconds.
      type: object
      additionalProperties: false
      required: [since, until]
      properties:
        since: {type: integer, description: "When that began."}
        until: {type: integer, description: "When it ends by itself."}
    Engine:
      description: The engine, as it last answered.
      type: object
      additionalProperties: false
      required: [up]
      properties:
        name: {type: string, description: "`docker`."}
        version: {type: string, description: "Its version."}
        apiVersion: {type: string, description: "The API version agreed upon."}
        capabilities: {type: array, items: {type: string}, description: "In what it differs from Docker."}
        up: {type: boolean, description: "It answers."}
        error: {type: string, description: "Why it does not."}
    Manifests:
      description: The manifests directory as it was last looked at.
      type: object
      additionalProperties: false
      required: [directory, files]
      properties:
        directory: {type: string, description: "Its path."}
        files: {type: integer, description: "Manifests in it."}
        settling: {type: integer, description: "Those of them that are being written or have just changed."}
        ignored:
          type: array
          items: {type: string}
          description: The first things in it that are no manifests.
        ignoredCount: {type: integer, description: "How many of those there are."}
    Queue:
      description: Tasks under way.
      type: object
      additionalProperties: false
      required: [tasks, limit]
      properties:
        tasks: {type: integer, description: "Not settled yet."}
        limit: {type: integer, description: "One more than this is answered 429."}
    JournalCounts:
      description: How much is in the journal.
      type: object
      additionalProperties: false
      required: [entries, failing]
      properties:
        entries: {type: integer, description: "Entries in all."}
        failing: {type: integer, description: "Those that failed or cannot be read."}
    Recovering:
      description: >-
        How far the replay of the journal is: the details of a refusal that soon passes.
      type: object
      additionalProperties: false
      required: [done, total]
      properties:
        done: {type: integer, description: "Entries done."}
        total: {type: integer, description: "Entries in all."}
    Entry:
      description: "An entry of the journal: what was about to be done."
      type: object
      additionalProperties: false
      required: [key, seq, type, at, tries, own]
      properties:
        key: {type: string, description: "`/wal/<node>/<seq in 20 digits>`."}
        seq: {type: integer, description: "Its number, never used twice."}
        type:
          type: string
          description: "`create-workload`, `replace-workload`, or whatever is written there."
        direction: {type: string, description: "`create` or `remove`, where the type has a direction."}
        uid: {type: string, description: "The workload; absent: it cannot be read."}
        workload:
          type: string
          description: "`application/name`; absent: there is no such workload any more."
        instance: {type: string, description: "The container that may be removed for it."}
        new: {type: string, description: "The container that takes its place."}
        at: {type: integer, description: "Unix milliseconds at which it was written."}
        tries: {type: integer, description: "Replays so far."}
        error: {type: string, description: "Why the last one failed."}
        own:
          type: boolean
          description: >-
            This process wrote it or took it over: the step is under way, or is tried again.
        text: {type: string, description: "The text of an entry that cannot be read; not in lists."}
    Done:
      description: A request was carried out.
      type: object
      additionalProperties: false
      required: [message]
      properties:
        message: {type: string, description: "What was done, as a sentence."}
    Condition:
      description: Something that somebody should know.
      type: object
      additionalProperties: false
      required: [type, message, since]
      properties:
        type:
          type: string
          enum: [StoreWriteFailed, ForeignContainers, StoreNotice, EventStreamDegraded,
                 ManifestSyncSuspended, ManifestsRejected, EngineReplaced, EngineMigrationPending,
                 OldEngineCleanupPending, InsufficientCpu, Draining]
        since: {type: integer, description: "When the condition began, in Unix milliseconds."}
        message: {type: string, description: "A sentence for people."}
    Token:
      description: A token that was just made. It is not told again.
      type: object
      additionalProperties: false
      required: [token]
      properties:
        token: {type: string, description: "The token."}
    Version:
      description: A version.
      type: object
      additionalProperties: false
      required: [version]
      properties:
        version: {type: string, description: "bargee's."}
    Health:
      description: The answer of `/health/live` and `/health/ready`.
      type: object
      additionalProperties: false
      required: [ok]
      properties:
        ok: {type: boolean, description: "The answer is yes."}
        cause: {type: string, description: "Why it is no."}
    ErrorBody:
      description: The body of every refusal.
      type: object
      additionalProperties: false
      required: [error]
      properties:
        error: {$ref: "#/components/schemas/ErrorDetail"}
    ErrorDetail:
      description: A refusal.
      type: object
      additionalProperties: false
      required: [code, message]
      properties:
        code: {type: string, description: "A word for scripts: `NOT_FOUND`."}
        message: {type: string, description: "A sentence for people."}
        details:
          description: >-
            All problems of a manifest; all workloads that an ambiguous name could mean.
          anyOf:
            - {type: array, items: {$ref: "#/components/schemas/Problem"}}
            - {type: array, items: {$ref: "#/components/schemas/Match"}}
            - {$ref: "#/components/schemas/Recovering"}
    Match:
      description: A workload that an ambiguous name could mean.
      type: object
      additionalProperties: false
      required: [uid, key]
      properties:
        uid: {type: string, description: "Identity."}
        key: {type: string, description: "`application/name`."}
    Stacks:
      description: Where threads were.
      type: object
      additionalProperties: false
      required: [rounds, items]
      properties:
        rounds: {type: integer, description: "How often it was looked."}
        items: {type: array, items: {$ref: "#/components/schemas/Stack"}, description: "What was seen."}
    Stack:
      description: One place at which a thread was.
      type: object
      additionalProperties: false
      required: [thread, samples, frames]
      properties:
        thread: {type: string, description: "The name of the thread."}
        state:
          type: string
          description: >-
            `R`: it runs, `S`: it sleeps, `D`: it waits for a disk; not in a profile.
        cpuMs: {type: integer, description: "Its processor time so far, in milliseconds; not in a profile."}
        samples: {type: integer, description: "How often it was there."}
        frames:
          type: array
          items: {type: integer}
          description: Addresses in the program's file, the innermost first.
    ExecBody:
      description: >-
        A command that is to be run in a container. The answer is what it writes, in frames (as
        Docker has them); the last one is an `ExecEnd`. A client that asked for the connection
        itself sends frames too: standard input, and `ExecControl`.
      type: object
      additionalProperties: false
      required: [command]
      properties:
        command: {type: array, items: {type: string}, description: "The program and its arguments."}
        stdin: {type: boolean, description: "It has a standard input."}
        tty: {type: boolean, description: "It has a terminal."}
        cols: {type: integer, minimum: 0, maximum: 65535, description: "Columns of that; absent: 80."}
        rows: {type: integer, minimum: 0, maximum: 65535, description: "Its rows; absent: 24."}
    ExecControl:
      description: What a client says to a command beside its input.
      type: object
      additionalProperties: false
      properties:
        cols:
          type: integer
          minimum: 0
          maximum: 65535
          description: Its terminal has so many columns now.
        rows: {type: integer, minimum: 0, maximum: 65535, description: "And so many rows."}
        eof: {type: boolean, description: "That was all of its input."}
    ExecEnd:
      description: How a command ended.
      type: object
      additionalProperties: false
      properties:
        exitCode:
          type: integer
          description: >-
            As in shells: 127: there is no such command, 126: it cannot be run, 128 and more: a
            signal ended it. Absent: nobody knows.
        error: {type: string, description: "Why nobody knows."}
    Session:
      description: A command that runs.
      type: object
      additionalProperties: false
      required: [id, command, tty, caller, startedAt]
      properties:
        id: {type: integer, description: "Its number, while the agent runs."}
        command: {type: array, items: {type: string}, description: "The program and its arguments."}
        tty: {type: boolean, description: "It has a terminal."}
        caller: {type: string, description: "The address of who asked for it, or `socket`."}
        startedAt: {type: integer, description: "Unix milliseconds."}
    NodeResources:
      description: What it has, and what they use of it.
      type: object
      additionalProperties: false
      required: [cpus, memory, used, workloads, differences, fixed]
      properties:
        cpus: {type: integer, description: "Processors."}
        memory: {type: integer, description: "Memory in bytes that workloads may reserve together."}
        used: {$ref: "#/components/schemas/NodeUsage"}
        workloads:
          type: array
          items: {$ref: "#/components/schemas/NodeWorkload"}
          description: Those that are limited, or reserve something.
        differences:
          type: array
          items: {type: string}
          description: >-
            Where the kernel limits a container otherwise than it should, or the row of a workload is
            damaged, as sentences.
        fixed: {type: boolean, description: "Those are given their limits and their rows again."}
    NodeUsage:
      description: Sums over all workloads.
      type: object
      additionalProperties: false
      required: [memoryReservation, memory, cpus, boundCpus]
      properties:
        memoryReservation: {type: integer, description: "Memory in bytes that is reserved."}
        memory:
          type: integer
          description: >-
            Memory in bytes to which they are limited, without those that have no limit.
        cpus:
          type: number
          description: Processors to which they are limited, without those that have no limit.
        boundCpus: {type: number, description: "Processors that workloads have for themselves."}
    NodeWorkload:
      description: One workload.
      type: object
      additionalProperties: false
      required: [name, bound]
      properties:
        name: {type: string, description: "`application/name`."}
        memoryReservation: {type: integer, description: "Memory in bytes that it reserves."}
        memory: {type: integer, description: "Memory in bytes that it may use."}
        cpus: {type: number, description: "Processors that it may use."}
        cpuset: {type: string, description: "On which it runs, as `0-1,3`."}
        bound: {type: boolean, description: "They are its own."}
    OutputEvent:
      description: >-
        What the agent says amid the output of a workload that somebody waits for. The last one
        has the exit code, or says why there is none.
      type: object
      additionalProperties: false
      properties:
        containerId:
          type: string
          description: >-
            What follows is all that this container has written, from the beginning. It is told
            again after a connection to the engine broke, and when the container ran again.
        stateInfo: {type: string, description: "What it waits for while it does not run."}
        gap:
          type: boolean
          description: "Lines may be missing here: the log was rotated before they were read."
        exitCode:
          type: integer
          description: >-
            It is over, with this. 124: it ran for too long; 125 to 127: it could not be started,
            since there is no such command (127), or it cannot be run (126).
        error:
          type: string
          description: >-
            What is known of its end beside that; without an exit code: why it has none.
    Image:
      description: An image on the device. Times are unix milliseconds.
      type: object
      additionalProperties: false
      required: [id, tags, size, usedBy]
      properties:
        id: {type: string, description: "The engine's id."}
        tags:
          type: array
          items: {type: string}
          description: Its names; where it has none, those by digest.
        size: {type: integer, description: "Bytes, those included that it shares with other images."}
        createdAt: {type: integer, description: "When it was built."}
        usedBy:
          type: array
          items: {type: string}
          description: Workloads, as `application/name`, and `container NAME` of others.
    Pruned:
      description: What came of a prune of images.
      type: object
      additionalProperties: false
      required: [items]
      properties:
        items:
          type: array
          items: {$ref: "#/components/schemas/Image"}
          description: Images that went, or would go.
        failed: {type: array, items: {type: string}, description: "Why others did not, a sentence each."}
    Volume:
      description: A named volume.
      type: object
      additionalProperties: false
      required: [application, name, engineName, usedBy]
      properties:
        application: {type: string, description: "The application that it belongs to."}
        name: {type: string, description: "As manifests name it."}
        engineName: {type: string, description: "Its name on the engine."}
        size: {type: integer, description: "Bytes on the disk, unless it has too many files to count them."}
        usedBy: {type: array, items: {type: string}, description: "As for an image."}
