/** Identifies a message for the tracer. */
export interface MessageName {
  readonly protocol: string;
  readonly message: string;
  /** The path of the actor that handles it. */
  readonly path: string;
}

/**
 * Carries a trace from the sender of a message to its handler. Contexts are opaque to the actor runtime; `runtime/observe/tracing.ts` binds
 * them to OpenTelemetry.
 */
export interface Tracing {
  /** The context of work that belongs to no trace, such as timers. */
  readonly none: unknown;
  /** Whether messages in the context that was entered last are recorded. */
  readonly isRecording: boolean;
  /** The context of the running code, which is a handler or a caller outside the actors. */
  current(): unknown;
  /**
   * Sets the context of the running code, also after an `await`. It need not be restored, because whatever the dispatcher runs next sets
   * its own.
   */
  enter(context: unknown): void;
  /** Calls the handler of a recorded message in its context, and passes on its result or exception. */
  record(context: unknown, name: MessageName, handler: () => unknown): unknown;
}
