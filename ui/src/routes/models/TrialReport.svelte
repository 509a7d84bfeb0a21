<script lang="ts">
  import { type ModelTrial, problemsOf, whatWorks } from '#contract/inference/model-trial.ts';

  import Notice from '../../parts/Notice.svelte';
  import Sentence from '../../parts/Sentence.svelte';

  const { name, trial }: { name: string; trial: ModelTrial | null | undefined } = $props();
</script>

<div class="stack">
  {#if trial}
    {#if whatWorks(trial) !== ''}<p>On {trial.device}, the model {whatWorks(trial)}.{trial.isRunning ? ' The trial is still running.' : ''}</p>{/if}
    {#each problemsOf(name, trial) as { message, fix, isFatal } (message)}
      <Notice tone={isFatal ? 'bad' : 'note'}><p><Sentence text={message} /> <Sentence text={fix} /></p></Notice>
    {/each}
  {:else if trial === null}
    <p class="quiet">The model is tried when a device first loads it.</p>
  {/if}
</div>
