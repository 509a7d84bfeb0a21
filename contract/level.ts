/**
 * The level names one version of everything that crosses a process boundary: the agent link and the routes. A coordinator works only with
 * agents and clients of its own level. Raise it in each release that changes one of those contracts; 0.6.0 has level 5.
 */
export const LEVEL = 5;

/** The HTTP header in which a client or a coordinator states its level. */
export const LEVEL_HEADER = 'x-corpgrid-level';
