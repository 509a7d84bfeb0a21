/** The start of the enrolment token of a temporary device. An agent needs to know that before it chooses its state folder. */
export const TEMPORARY_TOKEN = 'cgt_tmp_';

/** A temporary device retires when it has been silent for this long. */
export const RETIRE_AFTER_MS = 600_000;
