/** A cron expression may start with its time zone, as in a crontab. */
export const CRON_ZONE = /^\s*(?:CRON_)?TZ=["']?([^\s"']+)["']?\s+/;
