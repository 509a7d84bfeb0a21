/**
 * The request header with which a client accepts a redirect to another origin. Agents up to data format 2 with a certificate pin cannot
 * follow one.
 */
export const FOLLOWS_REDIRECTS = 'x-corpgrid-redirect';
