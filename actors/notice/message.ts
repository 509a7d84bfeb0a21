import { interruptionsText } from '#contract/api/interruptions.ts';
import { inert } from '#contract/inert-text.ts';
import type { NoticeRow } from '#store/notices.ts';

/** The words of a notice. Names and reasons come from users and their programs, and must not format, link or mention. */

const EVENTS = {
  'job.done': ['job', 'is done'],
  'job.failed': ['job', 'failed'],
  'job.cancelled': ['job', 'was cancelled'],
  'schedule.stopped': ['schedule', 'has stopped'],
  'schedule.failed': ['schedule', 'could not start a run'],
} as const;
/**
 * Slack splits a text of more than 4,000 characters, and with it a code block. A reason has its cause first and the program's words last.
 */
const LONG_REASON = /^(.{600}).{100,}(.{1200})$/su;
const LONG_WARNINGS = /^(.{1400}).+$/su;
const SLACK = /\.slack(-gov)?\.com$/;
const TEAMS = /\.(logic\.azure|powerplatform|powerautomate|flow\.microsoft|webhook\.office)\.(com|us)$/;

/** @param quote wraps the name */
export function wordsOf(notice: NoticeRow, gridUrl: string, quote = (text: string) => `"${text}"`) {
  const { type, job, name, reason, warning, schedule, interruptions } = notice;
  const [subject, verb] = EVENTS[type];
  const line = (text: string): string => inert(text).replaceAll(/\p{Cc}/gu, ' ');
  const warnings = (warning?.split('\n') ?? []).map((text) => `warning: ${text}`);
  const of = schedule === null ? '' : ` of the schedule ${quote(line(schedule))}`;
  const texts = [line(reason ?? '').replace(LONG_REASON, '$1 … $2'), warnings.map(line).join('\n').replace(LONG_WARNINGS, '$1 …')];
  return {
    title: `The ${subject} ${quote(line(name))}${of} ${verb}${warnings.length === 0 ? '' : ', with warnings'}`,
    detail: [...texts, interruptionsText(interruptions)].filter(Boolean).join('\n'),
    link: `${gridUrl}/${job === null ? 'schedules' : `jobs/${job}`}`,
  };
}

/** One JSON object for programs (`type`, `timestamp`, `data`), Slack and Mattermost (`text`), and Teams (the card). */
export function webhookBody(notice: NoticeRow, gridUrl: string, host: string): string {
  const { type, tenant, job, name, reason, warning, schedule, at, interruptions } = notice;
  // Both chat services act on <!channel> and <URL|text> even inside code. Only Slack decodes entities there.
  const [and, less, greater] = SLACK.test(host) ? ['&amp;', '&lt;', '&gt;'] : ['&', '‹', '›'];
  const code = (text: string): string => text.replaceAll('&', and).replaceAll('<', less).replaceAll('>', greater).replaceAll('`', 'ˋ');
  const { title, detail, link } = wordsOf(notice, gridUrl);
  const headline = wordsOf(notice, gridUrl, (text) => `\`${code(text)}\``).title;
  // Unlike a TextBlock, a TextRun takes no Markdown.
  const block = (text: string, weight: string) => ({ type: 'RichTextBlock', inlines: [{ type: 'TextRun', text, weight }] });
  const content = {
    type: 'AdaptiveCard',
    version: '1.2',
    body: [block(title, 'Bolder'), ...(detail === '' ? [] : [block(detail, 'Default')])],
    actions: [{ type: 'Action.OpenUrl', title: 'Open in CorpGrid', url: link }],
  };
  return JSON.stringify({
    type: TEAMS.test(host) ? 'message' : type,
    timestamp: new Date(at).toISOString(),
    data: { type, tenant, job, name, reason, warnings: warning?.split('\n') ?? [], schedule, interruptions, url: link },
    text: [headline, ...(detail === '' ? [] : ['```', code(detail), '```']), link].join('\n'),
    // Teams posts each attachment as a card. Mattermost refuses an unknown `type` unless there is an attachment.
    attachments: [{ contentType: 'application/vnd.microsoft.card.adaptive', content, title: 'Open in CorpGrid', title_link: link }],
  });
}
