#!/bin/sh
# One temporary agent in a Slurm allocation (docs/operate/slurm.md):
#   corpgrid pools autoscale POOL --max 20 -- sbatch --wait [SBATCH OPTIONS] agent.sbatch [AGENT OPTIONS]
#SBATCH --job-name=corpgrid
#SBATCH --output=corpgrid-%j.log
#SBATCH --nodes=1
#SBATCH --ntasks=1
#SBATCH --cpus-per-task=4
#SBATCH --mem=8G
#SBATCH --time=4:00:00
# The token is in the environment, which other users cannot list. It works only once, so the job must not run again.
#SBATCH --export=ALL
#SBATCH --no-requeue
set -eu
: "${CORPGRID_TOKEN:?submit this script through corpgrid pools autoscale, and without --export or SBATCH_EXPORT}"

# The agent ends before the allocation does, so that programs can save checkpoints. squeue prints [[DAYS-]HOURS:]MINUTES:SECONDS or a word.
seconds=$(squeue --noheader --jobs "$SLURM_JOB_ID" --format %L |
  awk -F '[-:]' 'NF > 1 { split("1 60 3600 86400", unit, " "); for (i = 1; i <= NF; i++) sum += $(NF + 1 - i) * unit[i]; print sum }')

exec corpgrid agent --name "$SLURMD_NODENAME-$SLURM_JOB_ID" ${seconds:+--lifetime "${seconds}s"} "$@"
