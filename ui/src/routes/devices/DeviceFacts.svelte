<script lang="ts">
  import { limitWords, whoseLimits } from '#contract/agent/machine-limits.ts';
  import { isConnected, loadShare, statusOf } from '#contract/api/device-status.ts';
  import type { DeviceSummary } from '#contract/api/live.ts';
  import { updateAdvice } from '#contract/api/words/outdated-words.ts';

  import { useNow } from '../../app/context.ts';
  import FigureBand from '../../parts/FigureBand.svelte';
  import Fold from '../../parts/Fold.svelte';
  import { ago, bytes, clock, count, counted, DASH } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import { kindsLabel, loadText, ownerLabel, sandboxLabel, systemLabel, withUnit } from './device-labels.ts';

  /** Why a device takes no work, its main figures, and the rest folded away. What it has not reported is left out. */
  const { device, principal }: { device: DeviceSummary; principal: string | undefined } = $props();
  const now = useNow();

  const connected = $derived(isConnected(statusOf(device)));
  const hindrance = $derived.by(() => {
    const { state, paused, outsideHours, lastSeenAt } = device;
    if (state === 'revoked') return 'It was revoked, and can no longer connect.';
    if (device.retired) return 'It was temporary, and has retired. Its results stay valid.';
    if (device.cannotWrite) return `Its agent cannot write to its state folder (${device.cannotWrite}). Check that disk and the folder's permissions.`;
    if (device.whyNotWoken) return `The grid cannot wake it: ${device.whyNotWoken}.`;
    if (device.sleep) return device.sleep === 'waking' ? 'The grid is waking it.' : 'It is asleep. The grid wakes it when work needs it.';
    if (!connected) return lastSeenAt === null ? 'It has never connected.' : `It is not connected, and was last seen ${ago(lastSeenAt, now.current)}.`;
    if (device.temporary && !paused) return `It is temporary, and retires when its agent ends${device.endsAt ? `, by ${clock(device.endsAt, now.current)}` : ''}.`;
    if (paused) return `Its user has paused it${paused.until === null ? '' : ` until ${clock(paused.until, now.current)}`}.`;
    if (outsideHours?.until === null) return 'It takes no work, because the hours of its user and its pool do not overlap.';
    return outsideHours ? `It is outside its hours until ${clock(outsideHours.until, now.current)}.` : null;
  });
  const figures = $derived.by(() => {
    const load = loadShare(device);
    return [
      { label: 'Running shards', value: connected ? count(device.running - (device.suspended ?? 0)) : DASH, note: `of ${counted(device.slots ?? 0, 'slot')}${device.suspended ? `, ${count(device.suspended)} suspended` : ''}` },
      { label: 'Load average', value: loadText(load === null ? null : load * 100), note: 'per core; above 100 %, processes wait' },
      { label: 'Cores', value: count(device.cores), note: systemLabel(device) },
      { label: 'Memory', value: bytes(device.memoryBytes), note: device.gpus.length === 0 ? 'no GPU' : counted(device.gpus.length, 'GPU') },
    ].filter(({ value }) => value !== DASH);
  });
  const known = (facts: Record<string, string | undefined>) => Object.entries(facts).filter(([, text]) => text !== undefined && text !== DASH);
  const settings = $derived(
    known({
      Site: device.site,
      Pools: device.pools?.join(', '),
      'Serves peers at': device.peerAddresses?.join(', '),
      Sandbox: device.ownSandbox && sandboxLabel(device),
      Trusted: device.trusted === true ? 'it decides results alone, and can receive secrets' : undefined,
      ...Object.fromEntries((device.limits ?? []).map((set) => [`Limits of ${whoseLimits(set)}`, limitWords(set).join('; ')])),
    }),
  );
  const details = $derived(
    known({
      Owner: principal && ownerLabel(principal),
      Accepts: kindsLabel(device),
      Sandbox: device.ownSandbox ? undefined : sandboxLabel(device),
      Temperature: withUnit(device.celsius, '°C'),
      'Power source': device.power,
      Joined: clock(device.enrolledAt, now.current),
      Agent: device.agentVersion ?? undefined,
      Id: device.id,
      'Key fingerprint': device.fingerprint,
    }),
  );
</script>

{#if device.outdated && device.state !== 'revoked' && !device.retired}
  <Notice tone="warn">
    <p>Its agent is outdated, and gets no work. <Sentence text={updateAdvice(device)} isVerbatim /></p>
    {#if device.update?.state === 'failed'}<p>Its last update failed: {device.update.reason}</p>{/if}
  </Notice>
{/if}
{#if hindrance}<Notice tone="note"><p>{hindrance}</p></Notice>{/if}
{#if figures.length > 0}<FigureBand {figures} />{/if}
<div>
  {#if settings.length > 0}
    <dl class="settings flow">{#each settings as [name, text] (name)}<div><dt>{name}</dt><dd>{text}</dd></div>{/each}</dl>
  {/if}
  <Fold title="Details" hint="owner, sandbox, agent, key">
    <dl class="properties">{#each details as [name, text] (name)}<dt>{name}</dt><dd>{text}</dd>{/each}</dl>
  </Fold>
</div>

<style>
  .settings {
    gap: var(--sp-1) var(--sp-5);
    margin-bottom: var(--sp-4);
  }
  .settings div {
    display: flex;
    gap: var(--sp-2);
  }
  dt {
    flex: none;
    color: var(--ink-3);
  }
</style>
