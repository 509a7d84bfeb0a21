import { type Context, context as contexts, ROOT_CONTEXT, trace } from '@opentelemetry/api';

/** Propagates a trace where no object can be passed: to another coordinator or another thread. */

/** As W3C Trace Context writes it: version, trace, span, flags. */
const TRACEPARENT = /^00-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})$/;

/** The context of the code that runs now. */
export function currentContext(): Context {
  return contexts.active();
}

/** Undefined when nothing is traced. */
export function traceparentOf(context: Context): string | undefined {
  const span = trace.getSpanContext(context);
  return span && `00-${span.traceId}-${span.spanId}-${span.traceFlags.toString(16).padStart(2, '0')}`;
}

/** Returns the root context if the header is missing or invalid. */
export function contextOf(traceparent: string | undefined): Context {
  const [, traceId, spanId, flags] = (traceparent !== undefined && TRACEPARENT.exec(traceparent)) || [];
  if (traceId === undefined || spanId === undefined || flags === undefined) return ROOT_CONTEXT;
  return trace.setSpanContext(ROOT_CONTEXT, { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true });
}

/** Runs it in that context; costs next to nothing when it is the current one. */
export function within<R>(context: Context, run: () => R): R {
  return context === contexts.active() ? run() : contexts.with(context, run);
}
