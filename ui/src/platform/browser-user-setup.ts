import type * as node from '#sdk/client/pack/workdir/user-setup.ts';

/** Replaces sdk/client/pack/workdir/user-setup.ts in the browser, which has neither a home folder nor git. */

export const isPersonalFolder: typeof node.isPersonalFolder = () => false;

export const excludeFilesOf: typeof node.excludeFilesOf = (top) => [`${top}/.git/info/exclude`];

export const trackedIn: typeof node.trackedIn = () => [];
