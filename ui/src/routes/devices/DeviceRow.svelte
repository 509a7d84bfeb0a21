<script lang="ts">
  import { isConnected, loadShare, statusOf } from '#contract/api/device-status.ts';
  import { gpusInSum } from '#contract/api/words/gpu-words.ts';
  import type { DeviceSummary, GpuSummary } from '#contract/api/live.ts';

  import { useNow } from '../../app/context.ts';
  import { deviceHref } from '../../app/links.ts';
  import Cell from '../../parts/Cell.svelte';
  import { STATUS_GLYPHS } from '../../parts/device-glyphs.ts';
  import { ago, bytes, clock, count, DASH, duration } from '../../parts/format.ts';
  import { loadText, systemLabel } from './device-labels.ts';

  interface Props {
    device: DeviceSummary;
    /** The optional columns that are shown. */
    has: { readonly site: boolean; readonly pools: boolean; readonly trusted: boolean; readonly gpus: boolean; readonly models: boolean };
  }
  const { device, has }: Props = $props();
  const now = useNow();

  const status = $derived(statusOf(device));
  const connected = $derived(isConnected(status));
  const load = $derived(loadShare(device));
  const gpus = $derived(gpusInSum(device.gpus));
  const eachGpu = $derived(device.gpus.map(describeGpu).join('\n'));

  function describeGpu(gpu: GpuSummary, at: number): string {
    const memory = gpu.unified ? 'in main memory' : `${bytes(gpu.usedBytes)} of ${bytes(gpu.memoryBytes)} used, ${bytes(gpu.modelBytes)} by models`;
    const heat = gpu.celsius === null ? '' : `, ${Math.round(gpu.celsius)} °C`;
    return `${at}: ${gpu.name}, ${memory}${heat}${gpu.unused === null ? '' : `; runs no models: ${gpu.unused}`}`;
  }
  /** How long it has been absent, or when its pause ends. */
  const time = $derived.by(() => {
    if ((status === 'absent' || status === 'asleep') && device.lastSeenAt !== null) return duration(now.current - device.lastSeenAt);
    const until = device.state === 'present' ? (device.paused ?? device.outsideHours)?.until : undefined;
    return typeof until === 'number' ? `until ${clock(until, now.current)}` : '';
  });
  const models = $derived(device.models.filter(({ state }) => state !== 'offered').map((model) => `${model.name} (${model.state}${model.memoryBytes > 0 ? `, ${bytes(model.memoryBytes)}` : ''})`).join(', '));
</script>

<tr>
  <th scope="row" class="row-link" title="{device.name}, {device.id}"><a href={deviceHref(device.id)}>{device.name}</a></th>
  {#if has.site}<td class="desktop-only">{device.site ?? DASH}</td>{/if}
  {#if has.pools}<td class="desktop-only" title={device.pools?.join(', ')}>{device.pools?.join(', ') ?? DASH}</td>{/if}
  {#if has.trusted}<td class="desktop-only" title="A trusted device decides results alone, and can receive secrets">{device.trusted === true ? 'yes' : 'no'}</td>{/if}
  <td title={device.cannotWrite ?? (device.paused ? 'paused by its owner' : device.whyNotWoken)}><Cell kind={STATUS_GLYPHS[status]} />{status}{#if device.drainOrdered && !status.startsWith('drain')}, drained{/if}{#if time !== ''}<span class="desktop-only">&nbsp;{time}</span>{/if}</td>
  <td class="desktop-only">{systemLabel(device)}</td>
  <td class="n desktop-only">{count(device.cores)}</td>
  <td class="n desktop-only">{bytes(device.memoryBytes)}</td>
  {#if has.gpus}<td class="desktop-only" title={eachGpu}>
    {#if gpus === null}{DASH}{:else}{gpus.usedBytes === null ? '' : `${bytes(gpus.usedBytes)} of `}{bytes(gpus.memoryBytes)} <span>{gpus.names}</span>{/if}
  </td>{/if}
  <td class="n">{#if !connected}{DASH}{:else}{count(device.running - (device.suspended ?? 0))} <span>of {count(device.slots)}{device.suspended ? `, ${count(device.suspended)} suspended` : ''}</span>{/if}</td>
  <td class="n desktop-only">{loadText(load === null ? null : load * 100)}</td>
  <td class="meter desktop-only">{#if load !== null}<i style:transform="scaleX({Math.min(1, load)})"></i>{/if}</td>
  {#if has.models}<td class="desktop-only" title={models}>{models === '' ? DASH : models}</td>{/if}
  <td class="n wide">{connected ? 'now' : device.lastSeenAt === null ? 'never' : ago(device.lastSeenAt, now.current)}</td>
  <td class="wide"><code class="secondary" title="First 16 digits of the SHA-256 of its public key">{device.fingerprint}</code></td>
</tr>

<style>
  .meter {
    padding-left: 0;
  }
  i {
    display: block;
    height: 6px;
    background: var(--copper);
    transform-origin: left;
  }
</style>
