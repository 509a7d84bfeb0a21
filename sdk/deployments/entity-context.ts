import { AsyncLocalStorage } from 'node:async_hooks';

export interface RunningHandler {
  /** It has begun a timer, a connection or the like. */
  hasResources: boolean;
  /** As `ResultOrder.beginTimer`. It returns undefined once the turn has ended. */
  readonly beginTimer: (ms: number, isCleared: () => boolean) => ((callback: () => void) => void) | undefined;
}

/** The start of an entity that the running code belongs to, also in its promises and timers. */
export interface EntityContext {
  /** Crashes the entity, unless it has stopped since. The module's own code has none. */
  readonly crash?: (error: unknown) => void;
  /** The handler from which the code descends. */
  readonly handler?: RunningHandler;
  /** The recorded step that is being computed. */
  readonly step?: { readonly name: string; isOver: boolean };
}

export const entityContext = new AsyncLocalStorage<EntityContext>();

/** Gives an error that nothing has caught to the entity whose code caused it. Returns false if it is the module's own. */
export function crashEntityWith(error: unknown): boolean {
  const { crash } = entityContext.getStore() ?? {};
  crash?.(error);
  return crash !== undefined;
}

/** Runs the function of a recorded step. */
export async function computeStep<T>(name: string, compute: () => T | Promise<T>): Promise<T> {
  const context = entityContext.getStore();
  const step = { name, isOver: false };
  try {
    return await (context === undefined ? compute() : entityContext.run({ ...context, step }, compute));
  } finally {
    step.isOver = true;
  }
}

/** Puts a timer of a handler into the order of its turn. A retry skips a step, and so its timers. */
export function beginTimer(...args: Parameters<RunningHandler['beginTimer']>): ReturnType<RunningHandler['beginTimer']> {
  const { handler, step } = entityContext.getStore() ?? {};
  return step === undefined ? handler?.beginTimer(...args) : undefined;
}

/** @throws inside a step, because a retried turn skips the step and would lose its effects */
export function requireOutsideStep(): void {
  const { step } = entityContext.getStore() ?? {};
  if (step === undefined || step.isOver) return;
  throw new Error(
    `the step '${step.name}' cannot use the entity, because a retried turn skips it: return a value, and use that afterwards`,
  );
}
