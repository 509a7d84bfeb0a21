<script lang="ts">
  import { listed } from '#sdk/client/pack/amounts.ts';

  import { count, counted } from '../../../parts/format.ts';
  import type { JobPreview } from '../../../worker/job-preview.ts';

  /** What one job will run. `skipped` files would get a shard, but the user runs only some shards. */
  const { preview, skipped = 0, hasCommand, showsName }: { preview: JobPreview; skipped?: number; hasCommand: boolean; showsName: boolean } = $props();
  const { shards, inputs, shared, leftOut, command, outputs, hasChanges } = $derived(preview);
  const MAX_LISTED = 6;
  const MAX_UNFOLDED = 1_000;

  function headline(): string {
    if (shards === null) return 'The grid finds the shards when the job starts';
    if (inputs === undefined) return shards === 1 ? 'The command runs once' : `${counted(shards, 'shard')} will run`;
    const verb = shards === 1 ? 'gets' : 'get';
    if (inputs.noun === 'folder') return `${counted(shards, 'folder')} ${verb} a shard`;
    return `${count(shards)} of ${counted(shards + skipped + shared.length + leftOut.length, 'file')} ${verb} a shard`;
  }
</script>

{#snippet files(term: string, paths: readonly string[])}
  {#if paths.length > 0}
    <dt>{term}</dt>
    <dd>
      {#if paths.length <= MAX_LISTED}
        {paths.join(', ')}
      {:else}
        <details>
          <summary>{listed(paths, 3)}</summary>
          {listed(paths.slice(3), MAX_UNFOLDED)}
        </details>
      {/if}
    </dd>
  {/if}
{/snippet}

<p><b>{showsName ? `${preview.name}: ` : ''}{headline()}</b></p>
<dl>
  {@render files('With a shard', inputs?.paths ?? [])}
  {@render files(inputs ? 'No shard, but every shard can read' : 'Files', shared)}
  {@render files('Not sent', leftOut)}
  {#if hasCommand && command.join('') !== ''}
    <dt>{shards === 1 || shards === null ? 'Command' : 'First shard'}</dt>
    <dd><code>{#each command as part, n (n)}{#if n % 2 === 1}<mark>{part}</mark>{:else}{part}{/if}{/each}</code></dd>
  {/if}
  <dt>Result</dt>
  <dd>
    {#if hasChanges || outputs?.includes('.')}The printed text, and all new and changed files
    {:else if outputs === undefined}Only the printed text
    {:else}The printed text, and the files that match <code>{listed(outputs)}</code>{/if}
  </dd>
</dl>

<style>
  dl {
    display: grid;
    grid-template-columns: 124px minmax(0, 1fr);
    gap: var(--sp-2) var(--sp-3);
    font-size: var(--fs-1);
  }
  dt {
    color: var(--ink-2);
  }
  dd {
    overflow-wrap: anywhere;
  }
  code {
    white-space: pre-wrap;
  }
  mark {
    color: inherit;
    background: var(--verdigris-wash);
    border-bottom: 1px solid var(--verdigris);
  }
  @media (max-width: 640px) {
    dl {
      grid-template-columns: 84px minmax(0, 1fr);
    }
  }
</style>
