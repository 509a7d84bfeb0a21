import { readRuns, type StoredRun } from '#bench/results/runs.ts';
import { BUSY_JOB, FLEET_JOB, LINK_BYTES_PER_SECOND, LINK_JOB } from '#bench/support/charted-jobs.ts';

const LINK = `${(8 * LINK_BYTES_PER_SECOND) / 1e6} Mbit/s`;
/** The jobs differ, so no line joins them. `figure` is the label of the job's time in a stored run. */
const POINTS = [
  { ...BUSY_JOB, bench: 'commands', figure: 'busySeconds', what: 'commands without files', isSimulated: false },
  { ...LINK_JOB, bench: 'speed-up', figure: 'link.seconds', what: `photos over ${LINK}`, isSimulated: true },
  { ...LINK_JOB, bench: 'speed-up', figure: 'text.seconds', what: `logs over ${LINK}`, isSimulated: true },
  { ...FLEET_JOB, bench: 'speed-up', figure: 'fleet.seconds', what: 'documents', isSimulated: true },
];
const PLOT = { left: 60, right: 500, top: 50, bottom: 330 };
const MAX_SLOTS = Math.max(...POINTS.map(({ slots }) => slots));

const scale = (value: number, from: number, to: number): number => Math.round(from + ((to - from) * Math.log(value)) / Math.log(MAX_SLOTS));
const xOf = (slots: number): number => scale(slots, PLOT.left, PLOT.right);
const yOf = (speedUp: number): number => scale(speedUp, PLOT.bottom, PLOT.top);

function text(x: number, y: number, content: string, anchor = 'start'): string {
  return `<text x="${x}" y="${y + 4}" text-anchor="${anchor}">${content}</text>`;
}

function marker(x: number, y: number, label: string, isSimulated: boolean): string {
  const fill = isSimulated ? '#fff' : '#0969da';
  return `<circle cx="${x}" cy="${y}" r="5" fill="${fill}" stroke="#0969da" stroke-width="2"/>${text(x + 12, y, label)}`;
}

function axes(): string[] {
  const { left, right, top, bottom } = PLOT;
  const parts = [text((left + right) / 2, bottom + 34, 'slots (both axes are logarithmic)', 'middle')];
  for (let tick = 1; tick <= MAX_SLOTS; tick *= 4) {
    parts.push(
      `<path d="M${left} ${yOf(tick)}H${right}M${xOf(tick)} ${top}V${bottom}" stroke="#e6e9ec"/>`,
      text(xOf(tick), bottom + 16, String(tick), 'middle'),
      text(left - 8, yOf(tick), `${tick}×`, 'end'),
    );
  }
  return parts;
}

function plotted(point: (typeof POINTS)[number], runs: readonly StoredRun[]): string {
  const { bench, figure, shards, shardSeconds } = point;
  // A quick run has fewer shards.
  const seconds = runs.find((run) => run.bench === bench && !run.options.quick && figure in run.figures)?.figures[figure];
  if (seconds === undefined) throw new Error(`the chart needs the figure ${figure}: run \`npm run bench -- ${bench} --save\``);
  const speedUp = (shards * shardSeconds) / seconds;
  const job = `${shards.toLocaleString('en')} ${point.what}, ${shardSeconds} s each`;
  const label = `<tspan font-weight="bold">${speedUp.toFixed(speedUp < 10 ? 1 : 0)}×</tspan> for ${job}`;
  return marker(xOf(point.slots), yOf(speedUp), label, point.isSimulated);
}

/** The lines of an SVG of speed-up against slots, on logarithmic axes. @throws if no full run has one of its figures */
export function speedUpChart(runs: readonly StoredRun[] = readRuns()): string[] {
  const { left, right, top, bottom } = PLOT;
  return [
    '<svg xmlns="http://www.w3.org/2000/svg" width="800" height="410" viewBox="0 0 800 410" font-family="sans-serif" font-size="13" fill="#1f2328">',
    '<rect width="100%" height="100%" fill="#fff"/>',
    text(
      left,
      22,
      '<tspan font-weight="bold">Speed-up:</tspan> the time of all commands, divided by the time of the job with its transfers',
    ),
    ...axes(),
    `<path d="M${left} ${bottom}L${right} ${top}" stroke="#818b98" stroke-dasharray="5 4"/>`,
    text(xOf(32) - 16, yOf(32), 'ideal', 'end'),
    ...POINTS.map((point) => plotted(point, runs)),
    marker(left, 390, 'real cores', false),
    marker(left + 120, 390, 'simulated slots on one machine: files travel, but commands sleep', true),
    '</svg>',
  ];
}
