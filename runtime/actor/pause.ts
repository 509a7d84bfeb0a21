import type { Host } from './host.ts';

/** Resolves after `ms` of the host's time. */
export function pause(host: Host, ms: number): Promise<void> {
  return new Promise((resolve) => {
    host.scheduler.after(ms, resolve);
  });
}

/** True when `work` settles within `ms` of the host's time; a rejection counts as settled. */
export function settlesWithin(host: Host, ms: number, work: Promise<unknown>): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = host.scheduler.after(ms, () => resolve(false));
    const settled = (): void => {
      timer.cancel();
      resolve(true);
    };
    work.then(settled, settled);
  });
}
