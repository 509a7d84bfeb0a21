import type * as node from '#sdk/client/capture/job-view.ts';

/** Replaces sdk/client/capture/job-view.ts in the browser, which has no disk to compare a shard with. */
export const startView: typeof node.startView = () => undefined;
