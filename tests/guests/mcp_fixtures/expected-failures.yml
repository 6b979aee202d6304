# The checks of scripts/mcp-check that need what a class does not have.
server:
  # tools that ask the client for input, or send it logs
  - server-stateless:sep-2575-server-rejects-undeclared-capability
  - server-stateless:sep-2575-missing-capability-http-400
  - server-stateless:sep-2575-http-server-no-independent-requests-on-stream
  - server-stateless:sep-2575-server-no-log-without-loglevel
  - tasks-dispatch-and-envelope:tasks-result-type-complete-on-non-task-responses
  # prompts and resources
  - caching:sep-2549-prompts-list-caching-hints
  - caching:sep-2549-resources-list-caching-hints
  - caching:sep-2549-resources-templates-list-caching-hints
  # a task that ends with an error of the protocol; each failure of a workflow is a result that the
  # model can read
  - tasks-lifecycle:sep-2663-tasks-get-status-failed
  # a result in plain text; ours is the JSON of the structured content
  - tasks-request-headers:tasks-headers-tolerate-mcp-method-on-tools-call
