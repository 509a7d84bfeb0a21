import type { Callback } from './runner.ts';
import type { Tracing } from './tracing.ts';

/** Makes a callback run in the current trace context. A timer gets none, because it may fire during any unrelated code. */
export function tracedCallback(tracing: Tracing, callback: Callback): Callback {
  const context = callback.activity === 'timer' ? tracing.none : tracing.current();
  return {
    activity: callback.activity,
    run: () => {
      tracing.enter(context);
      return callback.run();
    },
  };
}
