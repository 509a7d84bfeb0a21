import { AsyncLocalStorage } from 'node:async_hooks';

import {
  context as contexts,
  type Context,
  type ContextManager,
  ROOT_CONTEXT,
  type Span,
  SpanKind,
  SpanStatusCode,
  trace,
  TraceFlags,
  type Tracer,
  type TracerProvider,
} from '@opentelemetry/api';

import type { MessageName, Tracing } from '#runtime/actor/tracing.ts';
import { GridError } from '#runtime/errors.ts';

/** Tracing that is bound to OpenTelemetry. */
export interface OtelTracing extends Tracing {
  /** Unregisters OpenTelemetry's global context manager. */
  close(): void;
}

/** OpenTelemetry's current context, which Node's async context frames preserve across `await`, and which messages propagate. */
class FrameContexts implements ContextManager, OtelTracing {
  readonly none = ROOT_CONTEXT;
  isRecording = false;
  readonly #tracer: Tracer;
  readonly #storage = new AsyncLocalStorage<Context>();
  /** The context to which `isRecording` refers. */
  #recordingContext = ROOT_CONTEXT;

  constructor(tracer: Tracer) {
    this.#tracer = tracer;
  }

  active(): Context {
    return this.#storage.getStore() ?? ROOT_CONTEXT;
  }

  with<A extends unknown[], F extends (...args: A) => ReturnType<F>>(
    context: Context,
    run: F,
    thisArg?: ThisParameterType<F>,
    ...args: A
  ): ReturnType<F> {
    return this.#storage.run(context, () => run.apply(thisArg, args));
  }

  bind<T>(context: Context, target: T): T {
    if (typeof target !== 'function') return target;
    return ((...args: unknown[]): unknown => this.#storage.run(context, () => (target as (...all: unknown[]) => unknown)(...args))) as T;
  }

  enable(): this {
    return this;
  }

  disable(): this {
    this.#storage.disable();
    return this;
  }

  current(): Context {
    return this.active();
  }

  /** `with` costs two frames and a closure. This costs nothing while consecutive messages belong to one trace, as most do. */
  enter(carried: unknown): void {
    // `carried` always comes from `current`.
    const context = carried as Context;
    if (this.active() !== context) this.#storage.enterWith(context);
    this.updateIsRecording(context);
  }

  record(carried: unknown, name: MessageName, handler: () => unknown): unknown {
    const parent = carried as Context;
    const span = this.#tracer.startSpan(
      `${name.protocol}.${name.message}`,
      { kind: SpanKind.CONSUMER, attributes: { 'corpgrid.actor': name.path } },
      parent,
    );
    this.enter(trace.setSpan(parent, span));
    return recorded(span, handler);
  }

  close(): void {
    contexts.disable();
  }

  private updateIsRecording(context: Context): void {
    if (context === this.#recordingContext) return;
    this.#recordingContext = context;
    // The context's span may have ended, because a handler does not wait for the recipient of its tell.
    this.isRecording = ((trace.getSpanContext(context)?.traceFlags ?? TraceFlags.NONE) & TraceFlags.SAMPLED) !== 0;
  }
}

/**
 * Propagates OpenTelemetry's context with every tell and ask, and records one span per message of a sampled trace. The span is named
 * `protocol.message`, has the actor's path and any error, and ends when the handler has settled. A trace that is not sampled is propagated
 * without spans.
 *
 * @param tracer creates the spans; by default that of the global provider, which an operator's SDK registers
 * @throws {Error} if another context manager is registered
 */
export function otelTracing(tracer: Tracer = trace.getTracer('corpgrid')): OtelTracing {
  const tracing = new FrameContexts(tracer);
  if (!contexts.setGlobalContextManager(tracing)) throw new Error('OpenTelemetry has a context manager already');
  return tracing;
}

/**
 * Returns the tracing for a process in which an operator has started an OpenTelemetry SDK (docs/operate/monitoring.md#tracing). Otherwise
 * it returns undefined, and tracing costs nothing.
 *
 * @throws {GridError} BAD_CONFIGURATION if that SDK has registered its own context manager
 */
export function tracingOfProcess(): OtelTracing | undefined {
  // The API returns a proxy for the SDK's provider, which has no delegate until one is registered.
  const provider: TracerProvider & { getDelegateTracer?(name: string): unknown } = trace.getTracerProvider();
  if (provider.getDelegateTracer?.('corpgrid') === undefined) return undefined;
  try {
    return otelTracing();
  } catch (error) {
    throw new GridError('BAD_CONFIGURATION', 'the OpenTelemetry SDK of this process has registered a context manager', {
      fix: 'register the SDK without one: `provider.register({ contextManager: null })`',
      cause: error,
    });
  }
}

/** Ends the span when the work has settled. */
function recorded(span: Span, work: () => unknown): unknown {
  const failed = (error: unknown): never => {
    span.recordException(error instanceof Error ? error : String(error));
    span.setStatus({ code: SpanStatusCode.ERROR });
    span.end();
    throw error;
  };
  let result: unknown;
  try {
    result = work();
  } catch (error) {
    return failed(error);
  }
  if (!(result instanceof Promise)) {
    span.end();
    return result;
  }
  return result.then((value: unknown) => {
    span.end();
    return value;
  }, failed);
}
