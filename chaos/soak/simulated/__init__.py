"""The soak in virtual time: `kraft chaos sim --layer soak`.

`history` runs rounds of churn and rest. `census` counts what each node keeps, and `growth` judges the counts.
"""
