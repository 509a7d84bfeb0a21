import { ifPossible } from '#runtime/errors.ts';
import { type Koffi, loadKoffi } from '#runtime/os/koffi.ts';

/** Calls functions of the ggml that this process has loaded, by their C prototypes. A call throws if the function is missing. */
export function ggmlCaller(koffi: Koffi): (prototype: string, ...args: unknown[]) => unknown {
  const { sharedObjects } = process.report.getReport() as { sharedObjects: string[] };
  const libraries = sharedObjects.filter((file) => /[\\/](lib)?ggml(-base)?\.[^\\/]+$/.test(file)).map((file) => koffi.load(file));
  return (prototype, ...args): unknown => {
    const bound = libraries.map((library) => ifPossible(() => library.func(prototype))).find(Boolean);
    if (!bound) throw new Error(`the engine lacks ${prototype}`);
    return bound(...args);
  };
}

/** Sends ggml's log to stderr, because the addon's logger would deliver the cause of an abort too late. Models also run without koffi. */
export function logSynchronously(): void {
  ifPossible(() => ggmlCaller(loadKoffi())('void ggml_log_set(void *, void *)', null, null));
}
