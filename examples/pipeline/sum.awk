# Adds up the second column for each value of the first.
BEGIN { FS = OFS = "," }
{ total[$1] += $2 }
END { for (key in total) print key, total[key] }
