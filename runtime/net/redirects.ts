/** The request header with which a client accepts a redirect to another origin. Released agents with a certificate pin cannot follow one. */
export const FOLLOWS_REDIRECTS = 'x-corpgrid-redirect';
