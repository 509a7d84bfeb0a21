/** From this level on, an agent delivers no result after one of its cached files was damaged. */
export const FILE_CHECKS_LEVEL = 2;
