/** The request header with which a client accepts a redirect to another origin. A client with a certificate pin may be unable to. */
export const FOLLOWS_REDIRECTS = 'x-corpgrid-redirect';
