/** Options for a `fetch` with a large body. Without the last two, `fetch` keeps a copy of the whole body in memory to follow a redirect. */
export const STREAMED_BODY = { duplex: 'half', redirect: 'error', window: null } as const;
