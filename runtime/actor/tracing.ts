/** What a message is, for whoever traces it. */
export interface MessageName {
  readonly protocol: string;
  readonly message: string;
  /** Of the actor that handles it. */
  readonly path: string;
}

/**
 * Carries a trace from the sender of a message to its handler. What a context is, the kernel does not know.
 * `runtime/observe/tracing.ts` binds it to OpenTelemetry. A system without it pays nothing.
 */
export interface Tracing {
  /** The context of what belongs to no trace, as timers do. */
  readonly none: unknown;
  /** While the dispatcher runs actors, the context of the code that runs now; else null: then only `current` knows. */
  readonly now: unknown;
  /** Whether messages in the context that was entered last are recorded. */
  readonly isRecording: boolean;
  /** The context of the code that runs now: of a handler, or of whoever calls from outside. */
  current(): unknown;
  /**
   * Makes it the context of the code on the stack from now on, also after an `await`. It need not be given back afterwards: whatever runs
   * next in the dispatcher comes with its own.
   */
  enter(context: unknown): void;
  /** Calls the handler of a recorded message in its context; answers what it answers and throws what it throws. */
  record(context: unknown, name: MessageName, handler: (payload: unknown) => unknown, payload: unknown): unknown;
  /** From here to `ended` the dispatcher runs actors, and no other code runs but theirs. Asking Node for the context is slow: now it need not. */
  began(): void;
  ended(): void;
}

/** A payload with the context of its sender: of a message that waits among others of another context, and of every ask. */
export class Traced {
  readonly payload: unknown;
  readonly context: unknown;

  constructor(payload: unknown, context: unknown) {
    this.payload = payload;
    this.context = context;
  }
}
